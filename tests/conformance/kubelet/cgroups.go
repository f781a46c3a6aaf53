package main

import (
	cadvisorapi "github.com/google/cadvisor/info/v1" // until 1.36
	cadvisorapi "github.com/google/cadvisor/lib/model" // from 1.37
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/kubernetes/cmd/kubelet/app"
	podutil "k8s.io/kubernetes/pkg/api/pod" // from 1.37
	"k8s.io/kubernetes/pkg/apis/core" // from 1.37
	defaults "k8s.io/kubernetes/pkg/apis/core/v1"
	"k8s.io/kubernetes/pkg/kubelet/cm"
	"k8s.io/kubernetes/pkg/kubelet/kuberuntime"
)

// CgroupsQuery describes a node and its pods. ConfigurationQuery supplies the configuration.
type CgroupsQuery struct {
	Capacity          int64     `json:"capacity"` // bytes of memory
	HugePages         int64     `json:"hugepages"` // bytes of 2 MiB pages
	SwapCapacity      uint64    `json:"swap_capacity"`
	HasSwapController bool      `json:"swap_controller"`
	Pods              []*v1.Pod `json:"pods"`
}

func (q Query) cgroups(dir string) Response {
	config, err := q.load(dir)
	if err != nil {
		return Response{Stage: "configuration", Error: err.Error()}
	}
	node, err := app.BuildNodeConfig(config)
	if err != nil {
		return Response{Stage: "configuration", Error: err.Error()}
	}
	for _, pod := range q.Pods {
		defaults.SetObjectDefaults_Pod(pod) // as the API server does
		created := &core.Pod{} // from 1.37
		if err := defaults.Convert_v1_Pod_To_core_Pod(pod, created, nil); err != nil { // from 1.37
			panic(err) // from 1.37
		} // from 1.37
		podutil.DefaultPodLevelResources(created) // from 1.37
		if err := defaults.Convert_core_Pod_To_v1_Pod(created, pod, nil); err != nil { // from 1.37
			panic(err) // from 1.37
		} // from 1.37
	}
	capacity := v1.ResourceList{v1.ResourceMemory: *resource.NewQuantity(q.Capacity, resource.BinarySI)}
	if q.HugePages != 0 {
		capacity["hugepages-2Mi"] = *resource.NewQuantity(q.HugePages, resource.BinarySI)
	}
	written, allocatable, err := cm.RecordCgroupWrites(node, capacity, int64(q.SwapCapacity), q.HasSwapController, q.Pods)
	if err != nil {
		return Response{Stage: "node", Error: err.Error()}
	}
	machine := &cadvisorapi.MachineInfo{MemoryCapacity: uint64(q.Capacity), SwapCapacity: q.SwapCapacity}
	for _, pod := range q.Pods {
		for _, list := range [][]v1.Container{pod.Spec.InitContainers, pod.Spec.Containers} {
			for index := range list {
				files := kuberuntime.ContainerCgroupValues(config, machine, allocatable, q.HasSwapController, pod, &list[index])
				written["container:"+pod.Namespace+"/"+pod.Name+"/"+list[index].Name] = files
			}
		}
	}
	return Response{Cgroups: written, Allocatable: allocatable.Memory().String()}
}
