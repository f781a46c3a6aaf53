// This program evaluates test cases with kubelet's own code. It reads and writes JSON Lines.
package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"

	utilfeature "k8s.io/apiserver/pkg/util/feature"
)

// Query is a test case. Its kind determines which fields are used.
type Query struct {
	Kind string `json:"kind"`
	MemoryManagerQuery
	ConfigurationQuery
	CgroupsQuery
	ManagersQuery // from 1.37
}

// Response holds kubelet's result or error.
type Response struct {
	Stage         string  `json:"stage,omitempty"` // the Memory Manager stage that failed
	Error         string  `json:"error,omitempty"`
	After         *string `json:"after,omitempty"` // checkpoint contents after the run
	Configuration any     `json:"configuration,omitempty"`
	Cgroups       any     `json:"cgroups,omitempty"`
	Allocatable   string  `json:"allocatable,omitempty"`
}

func respond(query Query, resetGates func()) (result Response) {
	resetGates()
	defer func() {
		if cause := recover(); cause != nil {
			result = Response{Stage: "panic", Error: fmt.Sprint(cause)}
		}
	}()
	dir, err := os.MkdirTemp("", "oracle")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	switch query.Kind {
	case "load", "start":
		return query.memoryManager(query.Kind == "load", dir)
	case "configuration":
		return query.configuration(dir)
	case "cgroups":
		return query.cgroups(dir)
	case "resize": // from 1.37
		return query.resize(dir) // from 1.37
	case "managers": // from 1.37
		return query.managers(dir) // from 1.37
	case "gates":
		return gateList()
	}
	panic("unknown kind " + query.Kind)
}

func main() {
	// Feature gates are global, so reset them to their defaults for each query.
	initial := utilfeature.DefaultMutableFeatureGate.DeepCopy()
	resetGates := func() {
		utilfeature.DefaultMutableFeatureGate = initial.DeepCopy()
		utilfeature.DefaultFeatureGate = utilfeature.DefaultMutableFeatureGate
	}
	lines := bufio.NewScanner(os.Stdin)
	lines.Buffer(make([]byte, 1<<20), 1<<28)
	responses := json.NewEncoder(os.Stdout)
	for lines.Scan() {
		var query Query
		if err := json.Unmarshal(lines.Bytes(), &query); err != nil {
			panic(err)
		}
		if err := responses.Encode(respond(query, resetGates)); err != nil {
			panic(err)
		}
	}
}
