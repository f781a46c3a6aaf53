package main

import (
	"os"
	"path/filepath"
	"strings"

	utilfeature "k8s.io/apiserver/pkg/util/feature"
	"k8s.io/kubernetes/cmd/kubelet/app"
	kubeletconfig "k8s.io/kubernetes/pkg/kubelet/apis/config"
)

// ConfigurationQuery holds a kubelet command line and the files that it references.
type ConfigurationQuery struct {
	Files map[string]string `json:"files"` // contents by path, relative to FOLDER
	Args  []string          `json:"args"`  // FOLDER is replaced by the directory of Files
}

func (q ConfigurationQuery) load(dir string) (*kubeletconfig.KubeletConfiguration, error) {
	for name, text := range q.Files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			panic(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			panic(err)
		}
	}
	var args []string
	for _, word := range q.Args {
		args = append(args, strings.ReplaceAll(word, "FOLDER", dir))
	}
	return app.EffectiveConfiguration(args)
}

// Gate describes a feature gate of this kubelet version.
type Gate struct {
	Stage     string   `json:"stage"`
	IsOn      bool     `json:"default"`
	IsLocked  bool     `json:"locked"`
	DependsOn []string `json:"depends_on"`
}

func gateList() Response {
	gates := map[string]*Gate{}
	for name, spec := range utilfeature.DefaultMutableFeatureGate.GetAll() {
		gates[string(name)] = &Gate{Stage: string(spec.PreRelease), IsOn: spec.Default, IsLocked: spec.LockToDefault}
	}
	for name, others := range utilfeature.DefaultMutableFeatureGate.Dependencies() { // from 1.35
		for _, other := range others { // from 1.35
			gates[string(name)].DependsOn = append(gates[string(name)].DependsOn, string(other)) // from 1.35
		} // from 1.35
	} // from 1.35
	return Response{Configuration: gates}
}

func (q ConfigurationQuery) configuration(dir string) Response {
	config, err := q.load(dir)
	if err != nil {
		return Response{Error: strings.ReplaceAll(err.Error(), dir, "FOLDER")}
	}
	return Response{Configuration: config}
}
