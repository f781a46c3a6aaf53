// Load each line of standard input as cpu_manager_state, and print whether kubelet accepts it.
package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"k8s.io/klog/v2"
	"k8s.io/kubernetes/pkg/kubelet/cm/cpumanager/state"
)

const name = "cpu_manager_state"

func main() {
	dir := os.Args[1]
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var file struct{ PolicyName string }
		must(json.Unmarshal(lines.Bytes(), &file))
		must(os.WriteFile(filepath.Join(dir, name), lines.Bytes(), 0o600))
		_, err := state.NewCheckpointState(klog.Background(), dir, name, file.PolicyName, nil)
		fmt.Println(err == nil)
	}
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}
