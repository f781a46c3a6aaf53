// This program evaluates test cases with kubelet's own code. It reads and writes JSON Lines.
package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"

	utilfeature "k8s.io/apiserver/pkg/util/feature"
)

// Question is a test case. Its kind determines which fields are used.
type Question struct {
	Kind string `json:"kind"`
	MemoryManagerQuestion
	ConfigurationQuestion
	CgroupsQuestion
	ManagersQuestion // from 1.37
}

// Answer holds kubelet's result or error.
type Answer struct {
	Stage         string      `json:"stage,omitempty"` // the Memory Manager stage that failed
	Error         string      `json:"error,omitempty"`
	After         *string     `json:"after,omitempty"` // checkpoint contents after the run
	Configuration interface{} `json:"configuration,omitempty"`
	Cgroups       interface{} `json:"cgroups,omitempty"`
	Allocatable   string      `json:"allocatable,omitempty"`
}

func answer(question Question, resetGates func()) (result Answer) {
	resetGates()
	defer func() {
		if cause := recover(); cause != nil {
			result = Answer{Stage: "panic", Error: fmt.Sprint(cause)}
		}
	}()
	dir, err := os.MkdirTemp("", "oracle")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	switch question.Kind {
	case "load", "start":
		return question.memoryManager(question.Kind == "load", dir)
	case "configuration":
		return question.configuration(dir)
	case "cgroups":
		return question.cgroups(dir)
	case "resize": // from 1.37
		return question.resize(dir) // from 1.37
	case "managers": // from 1.37
		return question.managers(dir) // from 1.37
	case "gates":
		return gateList()
	}
	panic("unknown kind " + question.Kind)
}

func main() {
	// Feature gates are global, so reset them to their defaults for each question.
	initial := utilfeature.DefaultMutableFeatureGate.DeepCopy()
	resetGates := func() {
		utilfeature.DefaultMutableFeatureGate = initial.DeepCopy()
		utilfeature.DefaultFeatureGate = utilfeature.DefaultMutableFeatureGate
	}
	lines := bufio.NewScanner(os.Stdin)
	lines.Buffer(make([]byte, 1<<20), 1<<28)
	answers := json.NewEncoder(os.Stdout)
	for lines.Scan() {
		var question Question
		if err := json.Unmarshal(lines.Bytes(), &question); err != nil {
			panic(err)
		}
		if err := answers.Encode(answer(question, resetGates)); err != nil {
			panic(err)
		}
	}
}
