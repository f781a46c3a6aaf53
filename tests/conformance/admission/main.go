// Admits one pod per input line with kubelet's own Memory and Topology Managers.
package main

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"

	cadvisorapi "github.com/google/cadvisor/lib/model"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/klog/v2"
	kubeletconfig "k8s.io/kubernetes/pkg/kubelet/apis/config"
	"k8s.io/kubernetes/pkg/kubelet/cm/containermap"
	"k8s.io/kubernetes/pkg/kubelet/cm/memorymanager"
	"k8s.io/kubernetes/pkg/kubelet/cm/topologymanager"
	"k8s.io/kubernetes/pkg/kubelet/lifecycle"
)

type query struct {
	Topology   []cadvisorapi.Node
	Reserved   v1.ResourceList // on the first NUMA node
	Checkpoint string
	Policy     string
	Scope      string
	Requests   v1.ResourceList
}

type response struct {
	Rejection string `json:"rejection"`
	NUMANodes []int  `json:"numaNodes"`
}

// Until its pod sources are ready, kubelet keeps the assignments of pods that it does not know.
type pendingSources struct{}

func (pendingSources) AddSource(string) {}
func (pendingSources) AllReady() bool   { return false }

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func admit(q query) response {
	directory, err := os.MkdirTemp("", "admission")
	check(err)
	defer os.RemoveAll(directory)
	check(os.WriteFile(filepath.Join(directory, "memory_manager_state"), []byte(q.Checkpoint), 0o600))

	logger := klog.Logger{}
	ctx := klog.NewContext(context.Background(), logger)
	topology, err := topologymanager.NewManager(logger, q.Topology, q.Policy, q.Scope, nil)
	check(err)
	machine := &cadvisorapi.MachineInfo{Topology: q.Topology}
	reserved := []kubeletconfig.MemoryReservation{{NumaNode: int32(q.Topology[0].Id), Limits: q.Reserved}}
	memory, err := memorymanager.NewManager(logger, "Static", machine, q.Reserved, reserved, directory, topology)
	check(err)
	topology.AddHintProvider(logger, memory)
	noPods := func() []*v1.Pod { return nil }
	check(memory.Start(ctx, noPods, pendingSources{}, nil, nil, containermap.NewContainerMap()))

	resources := v1.ResourceRequirements{Requests: q.Requests, Limits: q.Requests}
	pod := &v1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: "new", UID: "new"},
		Spec:       v1.PodSpec{Containers: []v1.Container{{Name: "main", Resources: resources}}},
	}
	result := topology.Admit(ctx, &lifecycle.PodAdmitAttributes{Pod: pod, Operation: lifecycle.AddOperation})
	if !result.Admit {
		return response{Rejection: result.Reason, NUMANodes: []int{}}
	}
	return response{NUMANodes: memory.State().GetMemoryBlocks("new", "main")[0].NUMAAffinity}
}

func main() {
	queries, responses := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for queries.More() {
		var q query
		check(queries.Decode(&q))
		check(responses.Encode(admit(q)))
	}
}
