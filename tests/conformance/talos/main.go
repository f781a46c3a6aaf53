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

// Question is an expression with its variables.
type Question struct {
	IsRanking  bool                       `json:"ranking"`
	Expression string                     `json:"expression"`
	Numbers    map[string]float64         `json:"numbers"`
	Classes    map[string]map[int]float64 `json:"classes"`
	Since      int64                      `json:"since"` // nanoseconds since the last trigger
	Sizes      map[string]*uint64         `json:"sizes"`
	Path       string                     `json:"path"`
	Class      int                        `json:"class"`
}

// Answer holds the value, or the stage that rejected the expression.
type Answer struct {
	Value   any    `json:"value"`
	Refused string `json:"refused,omitempty"`
	Failed  string `json:"failed,omitempty"`
}

func answer(question Question) Answer {
	values := map[string]any{"path": question.Path, "class": question.Class, "time_since_trigger": time.Duration(question.Since)}
	for name, value := range question.Numbers {
		values[name] = value
	}
	for name, value := range question.Classes {
		values[name] = value
	}
	for name, value := range question.Sizes {
		values[name] = types.OptionalNone
		if value != nil {
			values[name] = types.OptionalOf(types.Uint(*value))
		}
	}
	var value any
	if question.IsRanking {
		expression, err := talos.ParseDoubleExpression(question.Expression, celenv.OOMCgroupScoring())
		if err != nil {
			return Answer{Refused: err.Error()}
		}
		if value, err = expression.EvalDouble(celenv.OOMCgroupScoring(), values); err != nil {
			return Answer{Failed: err.Error()}
		}
	} else {
		expression, err := talos.ParseBooleanExpression(question.Expression, celenv.OOMTrigger())
		if err != nil {
			return Answer{Refused: err.Error()}
		}
		if value, err = expression.EvalBool(celenv.OOMTrigger(), values); err != nil {
			return Answer{Failed: err.Error()}
		}
	}
	if number, ok := value.(float64); ok { // JSON has neither NaN nor infinities
		value = strconv.FormatFloat(number, 'g', -1, 64)
	}
	return Answer{Value: value}
}

func main() {
	lines := bufio.NewScanner(os.Stdin)
	lines.Buffer(make([]byte, 1<<20), 1<<28)
	answers := json.NewEncoder(os.Stdout)
	for lines.Scan() {
		var question Question
		if err := json.Unmarshal(lines.Bytes(), &question); err != nil {
			panic(err)
		}
		if err := answers.Encode(answer(question)); err != nil {
			panic(err)
		}
	}
}
