// Select victims with the OOM handler of Talos, in directories that stand for cgroup trees.
// Each line of standard input is a query, and each line of standard output is its response.
package main

import (
	"encoding/json"
	"errors"
	"io"
	"log"
	"os"
	"strings"

	"go.uber.org/zap"

	"github.com/siderolabs/talos/internal/app/machined/pkg/controllers/runtime/internal/oom"
	"github.com/siderolabs/talos/pkg/machinery/cel"
	"github.com/siderolabs/talos/pkg/machinery/cel/celenv"
	"github.com/siderolabs/talos/pkg/machinery/constants"
)

type query struct {
	Root    string `json:"root"`
	Ranking string `json:"ranking"` // empty for the default
	Strict  bool   `json:"strict"`
}

type ranked struct {
	Class int     `json:"class"`
	Score float64 `json:"score"`
}

// Paths are relative to the root.
type response struct {
	Eligible map[string]ranked `json:"eligible"`
	Victim   string            `json:"victim"` // empty if there is none
}

func respond(q query) response {
	if q.Ranking == "" {
		q.Ranking = constants.DefaultOOMCgroupRankingExpression
	}
	expression := cel.MustExpression(cel.ParseDoubleExpression(q.Ranking, celenv.OOMCgroupScoring()))
	ranking := oom.RankCgroups(zap.NewNop(), q.Root, expression)

	r := response{Eligible: map[string]ranked{}}
	for cgroup, score := range ranking {
		r.Eligible[strings.TrimPrefix(cgroup.Path, q.Root+"/")] = ranked{int(cgroup.Class), score}
	}
	if victim, _, ok := oom.SelectVictim(ranking, q.Strict); ok {
		r.Victim = strings.TrimPrefix(victim.Path, q.Root+"/")
	}
	return r
}

func main() {
	decoder, encoder := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		var q query
		if err := decoder.Decode(&q); errors.Is(err, io.EOF) {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		if err := encoder.Encode(respond(q)); err != nil {
			log.Fatal(err)
		}
	}
}
