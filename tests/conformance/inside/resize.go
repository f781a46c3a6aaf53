//go:build ignore // until 1.36

package kuberuntime

import (
	"context"
	"errors"
	"maps"

	cadvisorapi "github.com/google/cadvisor/lib/model"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	internalapi "k8s.io/cri-api/pkg/apis"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
	"k8s.io/klog/v2"
	"k8s.io/kubernetes/pkg/kubelet/allocation/state"
	kubeletconfig "k8s.io/kubernetes/pkg/kubelet/apis/config"
	"k8s.io/kubernetes/pkg/kubelet/cm"
	kubecontainer "k8s.io/kubernetes/pkg/kubelet/container"
)

// runtimeRecorder records the cgroup v2 values that kubelet sends to the container runtime.
type runtimeRecorder struct {
	internalapi.RuntimeService
	files map[string]string
}

func (r runtimeRecorder) UpdateContainerResources(_ context.Context, _ string, resources *runtimeapi.ContainerResources) error {
	maps.Copy(r.files, resources.Linux.Unified)
	return nil
}

func (runtimeRecorder) UpdatePodSandboxResources(context.Context, *runtimeapi.UpdatePodSandboxResourcesRequest) (*runtimeapi.UpdatePodSandboxResourcesResponse, error) {
	return nil, nil
}

// podRecorder records the cgroup v2 values that kubelet writes to the pod cgroup.
type podRecorder struct {
	cm.PodContainerManager
	current *cm.ResourceConfig
	files   map[string]string
}

func (r podRecorder) GetPodCgroupConfig(*v1.Pod, v1.ResourceName) (*cm.ResourceConfig, error) {
	return r.current, nil
}

func (r podRecorder) SetPodCgroupConfig(_ klog.Logger, _ *v1.Pod, config *cm.ResourceConfig) error {
	maps.Copy(r.files, config.Unified)
	return nil
}

type recordingContainerManager struct {
	cm.ContainerManager
	pods podRecorder
}

func (m recordingContainerManager) NewPodContainerManager() cm.PodContainerManager { return m.pods }

type stubRuntimeHelper struct{ kubecontainer.RuntimeHelper }

func (stubRuntimeHelper) RequestPodReinspect(types.UID) {}

// RecordResize resizes a running pod in place, and returns the values written to "pod" and "container".
// The pod must have one container, with CPU and memory limits that do not decrease.
func RecordResize(config *kubeletconfig.KubeletConfiguration, capacity uint64, running, resized *v1.Pod) (cm.CgroupWrites, error) {
	ctx := context.Background()
	logger := klog.FromContext(ctx)
	written := cm.CgroupWrites{"pod": {}, "container": {}}
	status := &kubecontainer.Status{Name: running.Spec.Containers[0].Name, State: kubecontainer.ContainerStateRunning}
	podStatus := &kubecontainer.PodStatus{ContainerStatuses: []*kubecontainer.Status{status}}
	limits := cm.ResourceConfigForPod(running, true, 100000, false, config.MemoryReservationPolicy)

	manager := newOracleManager(config, &cadvisorapi.MachineInfo{MemoryCapacity: capacity}, nil, false)
	manager.containerManager = recordingContainerManager{manager.containerManager, podRecorder{current: limits, files: written["pod"]}}
	manager.runtimeService = runtimeRecorder{files: written["container"]}
	manager.runtimeHelper = stubRuntimeHelper{}
	manager.actuatedState = state.NewStateMemory(logger, nil) // until 1.37
	if err := manager.setActuatedContainerResources(logger, running, &running.Spec.Containers[0]); err != nil { // until 1.37
		return nil, err // until 1.37
	} // until 1.37
	manager.actuatedState = state.NewStateMemory(logger, nil, KeepOnlyResourceValues) // from 1.38
	manager.InitializeActuatedPod(logger, running, podStatus) // from 1.38

	// As in computePodActions and SyncPod.
	actions := podActions{ContainersToUpdate: map[v1.ResourceName][]containerToUpdateInfo{}}
	actions.PodCgroupResourcesToUpdate = manager.computePodLevelResourcesResizeAction(ctx, resized) // from 1.38
	manager.computePodResizeAction(ctx, resized, 0, false, status, &actions)
	if result := manager.doPodResizeAction(ctx, resized, podStatus, actions); result.Error != nil {
		return nil, errors.New(result.Message)
	}
	return written, nil
}
