// This program evaluates expressions in the Talos CEL environments. It reads and writes JSON Lines.
package main

import (
	"bufio"
	"encoding/json"
	"os"
	"strconv"
	"time"

	"github.com/google/cel-go/common/types"
	talos "github.com/siderolabs/talos/pkg/machinery/cel"
	"github.com/siderolabs/talos/pkg/machinery/cel/celenv"
)

// Query is an expression with its variables.
type Query struct {
	IsRanking  bool                       `json:"ranking"`
	Expression string                     `json:"expression"`
	Numbers    map[string]float64         `json:"numbers"`
	Classes    map[string]map[int]float64 `json:"classes"`
	Since      int64                      `json:"since"` // nanoseconds since the last trigger
	Sizes      map[string]*uint64         `json:"sizes"`
	Path       string                     `json:"path"`
	Class      int                        `json:"class"`
}

// Response holds the value, or the stage that rejected the expression.
type Response struct {
	Value   any    `json:"value"`
	Refused string `json:"refused,omitempty"`
	Failed  string `json:"failed,omitempty"`
}

func respond(query Query) Response {
	values := map[string]any{"path": query.Path, "class": query.Class, "time_since_trigger": time.Duration(query.Since)}
	for name, value := range query.Numbers {
		values[name] = value
	}
	for name, value := range query.Classes {
		values[name] = value
	}
	for name, value := range query.Sizes {
		values[name] = types.OptionalNone
		if value != nil {
			values[name] = types.OptionalOf(types.Uint(*value))
		}
	}
	var value any
	if query.IsRanking {
		expression, err := talos.ParseDoubleExpression(query.Expression, celenv.OOMCgroupScoring())
		if err != nil {
			return Response{Refused: err.Error()}
		}
		if value, err = expression.EvalDouble(celenv.OOMCgroupScoring(), values); err != nil {
			return Response{Failed: err.Error()}
		}
	} else {
		expression, err := talos.ParseBooleanExpression(query.Expression, celenv.OOMTrigger())
		if err != nil {
			return Response{Refused: err.Error()}
		}
		if value, err = expression.EvalBool(celenv.OOMTrigger(), values); err != nil {
			return Response{Failed: err.Error()}
		}
	}
	if number, ok := value.(float64); ok { // JSON has neither NaN nor infinities
		value = strconv.FormatFloat(number, 'g', -1, 64)
	}
	return Response{Value: value}
}

func main() {
	lines := bufio.NewScanner(os.Stdin)
	lines.Buffer(make([]byte, 1<<20), 1<<28)
	responses := json.NewEncoder(os.Stdout)
	for lines.Scan() {
		var query Query
		if err := json.Unmarshal(lines.Bytes(), &query); err != nil {
			panic(err)
		}
		if err := responses.Encode(respond(query)); err != nil {
			panic(err)
		}
	}
}
