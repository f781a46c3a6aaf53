//go:build ignore // until 1.36

package main

import "k8s.io/kubernetes/pkg/kubelet/kuberuntime"

// resize evaluates a CgroupsQuery whose two pods are one pod before and after a resize.
func (q Query) resize(dir string) Response {
	config, err := q.load(dir)
	if err != nil {
		return Response{Stage: "configuration", Error: err.Error()}
	}
	written, err := kuberuntime.RecordResize(config, uint64(q.Capacity), q.Pods[0], q.Pods[1])
	if err != nil {
		return Response{Stage: "resize", Error: err.Error()}
	}
	return Response{Cgroups: written}
}
