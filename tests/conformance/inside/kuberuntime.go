package kuberuntime

import (
	"context"
	"strconv"
	"time"

	cadvisorapi "github.com/google/cadvisor/info/v1" // until 1.36
	cadvisorapi "github.com/google/cadvisor/lib/model" // from 1.37
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	utilfeature "k8s.io/apiserver/pkg/util/feature"
	kubefeatures "k8s.io/kubernetes/pkg/features"
	kubeletconfig "k8s.io/kubernetes/pkg/kubelet/apis/config"
	"k8s.io/kubernetes/pkg/kubelet/cm"
)

func newOracleManager(config *kubeletconfig.KubeletConfiguration, machine *cadvisorapi.MachineInfo, allocatable v1.ResourceList, hasSwapController bool) *kubeGenericRuntimeManager {
	singleProcessOOMKill := config.SingleProcessOOMKill
	if singleProcessOOMKill == nil { // as in NewMainKubelet, on cgroup v2
		singleProcessOOMKill = new(bool)
	}
	manager := &kubeGenericRuntimeManager{
		machineInfo:                machine,
		containerManager:           cm.NewStubContainerManager(),
		cpuCFSQuota:                true,
		cpuCFSQuotaPeriod:          metav1.Duration{Duration: 100 * time.Millisecond},
		singleProcessOOMKill:       singleProcessOOMKill,
		memorySwapBehavior:         config.MemorySwap.SwapBehavior,
		getNodeAllocatable:         func() v1.ResourceList { return allocatable },
		getSwapControllerAvailable: func() bool { return hasSwapController },
		memoryReservationPolicy:    config.MemoryReservationPolicy, // from 1.36
		memoryThrottlingFactor:     config.MemoryThrottlingFactor, // from 1.37
	}
	if config.MemoryThrottlingFactor != nil { // until 1.36
		manager.memoryThrottlingFactor = *config.MemoryThrottlingFactor // until 1.36
	} // until 1.36
	return manager
}

// ContainerCgroupValues returns the memory cgroup values that kubelet passes to the runtime for a container.
func ContainerCgroupValues(config *kubeletconfig.KubeletConfiguration, machine *cadvisorapi.MachineInfo, allocatable v1.ResourceList, hasSwapController bool, pod *v1.Pod, container *v1.Container) map[string]string {
	manager := newOracleManager(config, machine, allocatable, hasSwapController)
	enforced := utilfeature.DefaultFeatureGate.Enabled(kubefeatures.MemoryQoS)
	resources := manager.generateLinuxContainerResources(context.Background(), pod, container, enforced)
	files := map[string]string{}
	if resources.MemoryLimitInBytes != 0 {
		files["memory.max"] = strconv.FormatInt(resources.MemoryLimitInBytes, 10)
	}
	for name, value := range resources.Unified {
		files[name] = value
	}
	return files
}
