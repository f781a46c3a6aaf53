package app

import (
	"context"

	"github.com/spf13/pflag"
	utilfeature "k8s.io/apiserver/pkg/util/feature"
	cliflag "k8s.io/component-base/cli/flag"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/kubernetes/cmd/kubelet/app/options"
	kubeletconfig "k8s.io/kubernetes/pkg/kubelet/apis/config"
	"k8s.io/kubernetes/pkg/kubelet/apis/config/validation"
	"k8s.io/kubernetes/pkg/kubelet/cm"
	"k8s.io/kubernetes/pkg/kubelet/eviction"
	kubelettypes "k8s.io/kubernetes/pkg/kubelet/types" // from 1.38
)

// EffectiveConfiguration returns the effective configuration for a command line and its files.
// It follows NewKubeletCommand up to validation.
func EffectiveConfiguration(args []string) (*kubeletconfig.KubeletConfiguration, error) {
	flags := options.NewKubeletFlags()
	config, err := options.NewKubeletConfiguration()
	if err != nil {
		return nil, err
	}
	set := pflag.NewFlagSet("kubelet", pflag.ContinueOnError)
	set.SetNormalizeFunc(cliflag.WordSepNormalizeFunc)
	flags.AddFlags(set)
	options.AddKubeletConfigFlags(set, config)
	options.AddGlobalFlags(set)
	if err := set.Parse(args); err != nil {
		return nil, err
	}
	gates := utilfeature.DefaultMutableFeatureGate
	if err := gates.SetFromMap(config.FeatureGates); err != nil {
		return nil, err
	}
	if err := options.ValidateKubeletFlags(flags); err != nil {
		return nil, err
	}
	if flags.KubeletConfigFile != "" {
		if config, err = loadConfigFile(context.Background(), flags.KubeletConfigFile); err != nil {
			return nil, err
		}
	}
	if flags.KubeletDropinConfigDirectory != "" {
		if err := mergeKubeletConfigurations(config, flags.KubeletDropinConfigDirectory); err != nil { // until 1.35
		if _, err := mergeKubeletConfigurations(config, flags.KubeletDropinConfigDirectory); err != nil { // from 1.36
			return nil, err
		}
	}
	if flags.KubeletConfigFile != "" || flags.KubeletDropinConfigDirectory != "" {
		if err := kubeletConfigFlagPrecedence(config, args); err != nil {
			return nil, err
		}
		if err := gates.SetFromMap(config.FeatureGates); err != nil {
			return nil, err
		}
	}
	return config, validation.ValidateKubeletConfiguration(config, gates)
}

// BuildNodeConfig builds the container manager's NodeConfig, as kubelet's run function does.
func BuildNodeConfig(config *kubeletconfig.KubeletConfiguration) (node cm.NodeConfig, err error) {
	if config.CgroupsPerQOS && config.CgroupRoot == "" {
		config.CgroupRoot = "/"
	}
	node = cm.NodeConfig{
		CgroupsPerQOS:           config.CgroupsPerQOS,
		CgroupRoot:              config.CgroupRoot,
		CgroupDriver:            config.CgroupDriver,
		MemoryReservationPolicy: config.MemoryReservationPolicy, // from 1.36
		MemoryThrottlingFactor:  config.MemoryThrottlingFactor, // from 1.37
		MemorySwapBehavior:      kubelettypes.SwapBehavior(config.MemorySwap.SwapBehavior), // from 1.38
		EnforceCPULimits:        config.CPUCFSQuota,
		CPUCFSQuotaPeriod:       config.CPUCFSQuotaPeriod.Duration,
	}
	node.KubeReservedCgroupName = config.KubeReservedCgroup
	node.SystemReservedCgroupName = config.SystemReservedCgroup
	node.EnforceNodeAllocatable = sets.New(config.EnforceNodeAllocatable...)
	if node.KubeReserved, err = parseResourceList(config.KubeReserved); err != nil {
		return node, err
	}
	if node.SystemReserved, err = parseResourceList(config.SystemReserved); err != nil {
		return node, err
	}
	node.HardEvictionThresholds, err = eviction.ParseThresholdConfig([]string{}, config.EvictionHard, nil, nil, nil)
	return node, err
}

// GetReservedCPUs validates reservedSystemCPUs for a machine.
var GetReservedCPUs = getReservedCPUs
