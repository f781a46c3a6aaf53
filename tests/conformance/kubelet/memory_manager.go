package main

import (
	"context"
	"os"
	"path/filepath"

	cadvisorapi "github.com/google/cadvisor/info/v1" // until 1.36
	cadvisorapi "github.com/google/cadvisor/lib/model" // from 1.37
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	utilfeature "k8s.io/apiserver/pkg/util/feature"
	"k8s.io/klog/v2"
	kubeletconfig "k8s.io/kubernetes/pkg/kubelet/apis/config"
	"k8s.io/kubernetes/pkg/kubelet/cm/containermap"
	"k8s.io/kubernetes/pkg/kubelet/cm/memorymanager"
	"k8s.io/kubernetes/pkg/kubelet/cm/memorymanager/state"
	"k8s.io/kubernetes/pkg/kubelet/cm/topologymanager"
)

const checkpointName = "memory_manager_state"

// MemoryManagerQuery describes a Memory Manager startup, or only a checkpoint load.
type MemoryManagerQuery struct {
	Policy      string            `json:"policy"`
	Gates       map[string]bool   `json:"gates"`
	Checkpoint  *string           `json:"checkpoint"` // contents, or null if there is no file
	Nodes       []NUMANode        `json:"nodes"`
	Reservation map[string]string `json:"reservation"` // node allocatable reservation
	Reserved    []Reservation     `json:"reserved"`    // reservedMemory
	Options     map[string]string `json:"options"`     // memoryManagerPolicyOptions (KEP-6232)
	Iomem       string            `json:"iomem"`       // /proc/iomem, for the option "auto"
}

// NUMANode is a NUMA node as cAdvisor reports it.
type NUMANode struct {
	ID        int    `json:"id"`
	Memory    uint64 `json:"memory_bytes"`
	HugePages []struct {
		PageSize uint64 `json:"page_size_kib"`
		NumPages uint64 `json:"pages"`
	} `json:"hugepages"`
}

// Reservation is an item of reservedMemory.
type Reservation struct {
	NUMANode int32             `json:"numaNode"`
	Limits   map[string]string `json:"limits"`
}

func resources(amounts map[string]string) v1.ResourceList {
	list := v1.ResourceList{}
	for name, amount := range amounts {
		list[v1.ResourceName(name)] = resource.MustParse(amount)
	}
	return list
}

func (q MemoryManagerQuery) memoryManager(onlyLoad bool, dir string) (response Response) {
	if err := utilfeature.DefaultMutableFeatureGate.SetFromMap(q.Gates); err != nil {
		return Response{Stage: "gates", Error: err.Error()}
	}
	file := filepath.Join(dir, checkpointName)
	if q.Checkpoint != nil {
		if err := os.WriteFile(file, []byte(*q.Checkpoint), 0o600); err != nil {
			panic(err)
		}
	}
	defer func() {
		if text, err := os.ReadFile(file); err == nil {
			after := string(text)
			response.After = &after
		}
	}()
	ctx := context.Background()
	logger := klog.FromContext(ctx)
	if onlyLoad {
		if _, err := state.NewCheckpointState(logger, dir, checkpointName, q.Policy); err != nil {
			return Response{Stage: "load", Error: err.Error()}
		}
		return Response{}
	}
	machine := &cadvisorapi.MachineInfo{}
	for _, node := range q.Nodes {
		numaNode := cadvisorapi.Node{Id: node.ID, Memory: node.Memory}
		for _, pages := range node.HugePages {
			numaNode.HugePages = append(numaNode.HugePages, cadvisorapi.HugePagesInfo{PageSize: pages.PageSize, NumPages: pages.NumPages})
		}
		machine.Topology = append(machine.Topology, numaNode)
	}
	var reserved []kubeletconfig.MemoryReservation
	for _, item := range q.Reserved {
		reserved = append(reserved, kubeletconfig.MemoryReservation{NumaNode: item.NUMANode, Limits: resources(item.Limits)})
	}
	affinity := topologymanager.NewFakeManager() // until 1.36
	affinity := topologymanager.NewFakeManager(logger) // from 1.37
	manager, err := memorymanager.NewManager(ctx, q.Policy, machine, resources(q.Reservation), reserved, dir, affinity) // until 1.34
	manager, err := memorymanager.NewManager(logger, q.Policy, machine, resources(q.Reservation), reserved, dir, affinity) // from 1.35
	if err != nil {
		return Response{Stage: "new", Error: err.Error()}
	}
	pods := func() []*v1.Pod { return nil }
	if err := manager.Start(ctx, pods, nil, nil, nil, containermap.NewContainerMap()); err != nil {
		return Response{Stage: "start", Error: err.Error()}
	}
	return Response{}
}
