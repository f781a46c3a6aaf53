//go:build ignore // until 1.36

package main

import (
	"context"
	"os"
	"path/filepath"
	"time"

	cadvisorapi "github.com/google/cadvisor/lib/model"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/klog/v2"
	"k8s.io/kubernetes/cmd/kubelet/app"
	kubeletconfig "k8s.io/kubernetes/pkg/kubelet/apis/config"
	"k8s.io/kubernetes/pkg/kubelet/cm"
	"k8s.io/kubernetes/pkg/kubelet/cm/containermap"
	"k8s.io/kubernetes/pkg/kubelet/cm/cpumanager"
	"k8s.io/kubernetes/pkg/kubelet/cm/memorymanager"
	"k8s.io/kubernetes/pkg/kubelet/cm/topologymanager"
	"k8s.io/kubernetes/pkg/kubelet/eviction"
	"k8s.io/utils/cpuset"
)

// ManagersQuery describes a start of the Topology, CPU and Memory Managers.
type ManagersQuery struct {
	NUMANodes     int     `json:"numa_nodes"` // the first one has all CPUs and memory
	CPUs          int     `json:"cpus"`
	CPUCheckpoint *string `json:"cpu_checkpoint"` // contents, or null if there is no file
}

// notReady keeps the CPU Manager's reconcile loop from changing its state.
type notReady struct{}

func (notReady) AddSource(string) {}
func (notReady) AllReady() bool   { return false }

func (q Query) machine() *cadvisorapi.MachineInfo {
	machine := &cadvisorapi.MachineInfo{NumCores: q.CPUs, NumSockets: 1}
	for id := range q.NUMANodes {
		machine.Topology = append(machine.Topology, cadvisorapi.Node{Id: id, Distances: make([]uint64, q.NUMANodes)})
	}
	first := &machine.Topology[0]
	first.Memory = uint64(q.Capacity)
	for id := range q.CPUs {
		first.Cores = append(first.Cores, cadvisorapi.Core{Id: id, Threads: []int{id}})
	}
	return machine
}

func (q Query) managers(dir string) Response {
	config, err := q.load(dir)
	if err == nil {
		err = q.startManagers(config, dir)
	}
	if err != nil {
		return Response{Error: err.Error()}
	}
	return Response{}
}

// startManagers makes the calls of kubelet's run, NewContainerManager and NewMainKubelet.
func (q Query) startManagers(config *kubeletconfig.KubeletConfiguration, dir string) error {
	logger := klog.Background()
	machine := q.machine()
	reservedCPUs, err := app.GetReservedCPUs(logger, machine, config.ReservedSystemCPUs)
	if err != nil {
		return err
	}
	node, err := app.BuildNodeConfig(config)
	if err != nil {
		return err
	}
	if _, err := cm.ParseQOSReserved(config.QOSReserved); err != nil {
		return err
	}
	if _, err := eviction.ParseThresholdConfig(config.EnforceNodeAllocatable, config.EvictionHard, config.EvictionSoft, config.EvictionSoftGracePeriod, config.EvictionMinimumReclaim); err != nil {
		return err
	}
	capacity := v1.ResourceList{
		v1.ResourceMemory: *resource.NewQuantity(q.Capacity, resource.BinarySI),
		v1.ResourceCPU:    *resource.NewQuantity(int64(q.CPUs), resource.DecimalSI),
	}
	if _, _, err := cm.RecordCgroupWrites(node, capacity, 0, false, nil); err != nil {
		return err
	}
	reservation := cm.AllocatableReservation(node, capacity)
	affinity, err := topologymanager.NewManager(logger, machine.Topology, config.TopologyManagerPolicy, config.TopologyManagerScope, config.TopologyManagerPolicyOptions)
	if err != nil {
		return err
	}
	if _, err := memorymanager.NewManager(logger, config.MemoryManagerPolicy, machine, reservation, config.ReservedMemory, dir, affinity); err != nil {
		return err
	}
	return q.startCPUManager(config, reservedCPUs, reservation, affinity, dir)
}

func (q Query) startCPUManager(config *kubeletconfig.KubeletConfiguration, reserved cpuset.CPUSet, reservation v1.ResourceList, affinity topologymanager.Store, dir string) error {
	if reserved.Size() > 0 {
		reservation[v1.ResourceCPU] = *resource.NewQuantity(int64(reserved.Size()), resource.DecimalSI)
	}
	if q.CPUCheckpoint != nil {
		if err := os.WriteFile(filepath.Join(dir, "cpu_manager_state"), []byte(*q.CPUCheckpoint), 0o600); err != nil {
			panic(err)
		}
	}
	manager, err := cpumanager.NewManager(klog.Background(), config.CPUManagerPolicy, config.CPUManagerPolicyOptions, time.Hour, q.machine(), reserved, reservation, dir, affinity)
	if err != nil {
		return err
	}
	pods := func() []*v1.Pod { return nil }
	return manager.Start(context.Background(), pods, notReady{}, nil, nil, containermap.NewContainerMap())
}
