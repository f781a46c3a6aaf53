package cm

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource" // from 1.38
	"k8s.io/client-go/tools/record"
	"k8s.io/klog/v2"
	"k8s.io/kubernetes/pkg/kubelet/cm/cpumanager"
)

// CgroupWrites holds the values that kubelet writes, by cgroup and file name.
type CgroupWrites map[string]map[string]string

// cgroupRecorder records kubelet's cgroup writes without creating any cgroups.
type cgroupRecorder struct {
	CgroupManager
	mutex   sync.Mutex
	written CgroupWrites
}

func (r *cgroupRecorder) store(config *CgroupConfig) error {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	path := strings.TrimPrefix(r.Name(config.Name), "/")
	files := r.written[path]
	if files == nil {
		files = map[string]string{}
		r.written[path] = files
	}
	if memory := config.ResourceParameters.Memory; memory != nil && *memory != 0 {
		files["memory.max"] = strconv.FormatInt(*memory, 10)
	}
	for name, value := range config.ResourceParameters.Unified {
		files[name] = value
	}
	return nil
}

func (r *cgroupRecorder) Exists(CgroupName) bool                          { return false }
func (r *cgroupRecorder) Validate(CgroupName) error                       { return nil }
func (r *cgroupRecorder) Create(config *CgroupConfig) error               { return r.store(config) } // until 1.34
func (r *cgroupRecorder) Update(config *CgroupConfig) error               { return r.store(config) } // until 1.34
func (r *cgroupRecorder) Create(_ klog.Logger, config *CgroupConfig) error { return r.store(config) } // from 1.35
func (r *cgroupRecorder) Update(_ klog.Logger, config *CgroupConfig) error { return r.store(config) } // from 1.35

// RecordCgroupWrites returns the cgroup values that kubelet writes at startup and for pods, and node allocatable.
func RecordCgroupWrites(config NodeConfig, capacity v1.ResourceList, swap int64, hasSwapController bool, pods []*v1.Pod) (CgroupWrites, v1.ResourceList, error) {
	ctx := context.Background()
	logger := klog.FromContext(ctx)
	_ = logger
	files := &cgroupRecorder{written: CgroupWrites{}}
	files.CgroupManager = NewCgroupManager(&CgroupSubsystems{}, config.CgroupDriver) // until 1.34
	files.CgroupManager = NewCgroupManager(logger, &CgroupSubsystems{}, config.CgroupDriver) // from 1.35
	root := ParseCgroupfsToCgroupName(config.CgroupRoot)
	if config.CgroupsPerQOS {
		root = NewCgroupName(root, defaultNodeAllocatableCgroupName)
	}
	qos, err := NewQOSContainerManager(&CgroupSubsystems{}, root, config, files)
	if err != nil {
		return nil, nil, err
	}
	recorder := record.NewFakeRecorder(100)
	manager := &containerManagerImpl{
		NodeConfig:          config,
		nodeInfo:            &v1.Node{},
		cgroupManager:       files,
		capacity:            capacity,
		internalCapacity:    capacity,
		cgroupRoot:          root,
		recorder:            recorder,
		qosContainerManager: qos,
		cpuManager:          cpumanager.NewFakeManager(), // until 1.34
		cpuManager:          cpumanager.NewFakeManager(logger), // from 1.35
	}
	manager.internalCapacity = capacity.DeepCopy() // from 1.38
	manager.internalCapacity[internalSwapResourceName] = *resource.NewQuantity(swap, resource.BinarySI) // from 1.38
	manager.getSwapControllerAvailable = func() bool { return hasSwapController } // from 1.38
	if err := manager.validateNodeAllocatable(); err != nil {
		return nil, nil, err
	}
	// As in setupNode.
	if config.CgroupsPerQOS {
		if err := manager.createNodeAllocatableCgroups(); err != nil { // until 1.34
		if err := manager.createNodeAllocatableCgroups(logger); err != nil { // from 1.35
			return nil, nil, err
		}
		active := func() []*v1.Pod { return pods }
		if err := qos.Start(manager.GetNodeAllocatableAbsolute, active); err != nil { // until 1.34
		if err := qos.Start(ctx, manager.GetNodeAllocatableAbsolute, active); err != nil { // from 1.35
			return nil, nil, err
		}
		if err := qos.UpdateCgroups(); err != nil { // until 1.34
		if err := qos.UpdateCgroups(logger); err != nil { // from 1.35
			return nil, nil, err
		}
	}
	if err := manager.enforceNodeAllocatableCgroups(); err != nil { // until 1.34
	if err := manager.enforceNodeAllocatableCgroups(logger); err != nil { // from 1.35
		return nil, nil, err
	}
	// kubelet updates kubepods asynchronously and emits an event when it is done.
	for event := ""; len(root) > 0 && !strings.Contains(event, "across pods"); {
		event = <-recorder.Events
	}
	containers := manager.NewPodContainerManager()
	for _, pod := range pods {
		if err := containers.EnsureExists(pod); err != nil { // until 1.34
		if err := containers.EnsureExists(logger, pod); err != nil { // from 1.35
			return nil, nil, fmt.Errorf("pod %s: %w", pod.Name, err)
		}
	}
	files.mutex.Lock()
	defer files.mutex.Unlock()
	result := CgroupWrites{}
	for path, values := range files.written {
		result[path] = map[string]string{}
		for name, value := range values {
			result[path][name] = value
		}
	}
	return result, manager.GetNodeAllocatableAbsolute(), nil
}

// AllocatableReservation returns the reservation that kubelet passes to its resource managers.
func AllocatableReservation(config NodeConfig, capacity v1.ResourceList) v1.ResourceList {
	manager := &containerManagerImpl{NodeConfig: config, capacity: capacity}
	return manager.GetNodeAllocatableReservation()
}
