// This program merges and validates machine configurations with Talos' own code. It reads and
// writes JSON Lines. With a machine type as its argument, it prints a generated configuration.
//
// The build adds kubelet_memory_limit.go of Talos' controllers, which has kubepodsMemoryReservation.
package main

import (
	"encoding/json"
	"errors"
	"io"
	"os"

	"github.com/siderolabs/talos/pkg/machinery/config"
	documents "github.com/siderolabs/talos/pkg/machinery/config/config"
	"github.com/siderolabs/talos/pkg/machinery/config/configloader"
	"github.com/siderolabs/talos/pkg/machinery/config/configpatcher"
	"github.com/siderolabs/talos/pkg/machinery/config/encoder"
	"github.com/siderolabs/talos/pkg/machinery/config/generate"
	"github.com/siderolabs/talos/pkg/machinery/config/machine"
	"github.com/siderolabs/talos/pkg/machinery/constants"
	"github.com/siderolabs/talos/pkg/machinery/gendata"
	kubeletconfig "k8s.io/kubelet/config/v1beta1"
)

// Query is a machine configuration followed by its patches, and the machine's memory in bytes.
type Query struct {
	Files    []string `json:"files"`
	Capacity uint64   `json:"capacity"`
}

// Response holds the memory that Talos derives for systemReserved, or the stage that failed.
type Response struct {
	Refused  string `json:"refused,omitempty"` // by talosctl, which merges and validates
	Failed   string `json:"failed,omitempty"`  // on the machine, which builds kubelet's file
	Merged   string `json:"merged,omitempty"`
	Reserved uint64 `json:"reserved"`
	HasLimit bool   `json:"hasLimit"`
}

type cloud struct{}

func (cloud) String() string        { return "cloud" }
func (cloud) RequiresInstall() bool { return false }
func (cloud) InContainer() bool     { return false }

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func encode(provider config.Provider) string {
	return must(provider.EncodeString(encoder.WithComments(encoder.CommentsDisabled)))
}

func merge(files []string) (config.Provider, error) {
	base, err := configloader.NewFromBytes([]byte(files[0]))
	if err != nil {
		return nil, err
	}
	var patches []configpatcher.Patch
	for _, file := range files[1:] {
		patch, err := configpatcher.LoadPatch([]byte(file))
		if err != nil {
			return nil, err
		}
		patches = append(patches, patch)
	}
	merged, err := configpatcher.Apply(configpatcher.WithConfig(base), patches)
	if err != nil {
		return nil, err
	}
	return merged.Config()
}

func respond(query Query) Response {
	provider, err := merge(query.Files)
	if err != nil {
		return Response{Refused: err.Error()}
	}
	response := Response{Merged: encode(provider), Reserved: documents.ResolveMemoryReserved(provider)}
	if _, err = provider.ValidateAsClient(cloud{}); err != nil {
		response.Refused = err.Error()
		return response
	}
	resources := provider.WorkloadResourceConfig()
	if resources == nil || resources.KubepodsMemoryLimit().IsZero() {
		return response
	}
	var kubelet kubeletconfig.KubeletConfiguration
	if err = json.Unmarshal(must(json.Marshal(provider.K8sKubeletConfig().ExtraConfig())), &kubelet); err != nil {
		panic(err)
	}
	response.HasLimit = true
	response.Reserved, err = kubepodsMemoryReservation(&kubelet, KubeletMemory{
		KubepodsLimit: resources.KubepodsMemoryLimit().Resolve(query.Capacity, response.Reserved),
		Capacity:      query.Capacity,
		PageSize:      4096,
	})
	if err != nil {
		response.Failed = err.Error()
	}
	return response
}

func main() {
	if len(os.Args) > 1 {
		installer := generate.WithInstallImage("registry.example/installer:" + gendata.VersionTag)
		disk := generate.WithInstallDisk("/dev/sda")
		input := must(generate.NewInput("test", "https://192.0.2.10:6443", constants.DefaultKubernetesVersion, installer, disk))
		must(os.Stdout.WriteString(encode(must(input.Config(must(machine.ParseType(os.Args[1])))))))
		return
	}
	queries, responses := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		var query Query
		if err := queries.Decode(&query); errors.Is(err, io.EOF) {
			return
		} else if err != nil {
			panic(err)
		}
		if err := responses.Encode(respond(query)); err != nil {
			panic(err)
		}
	}
}
