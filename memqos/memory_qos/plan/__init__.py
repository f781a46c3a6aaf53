"""Plan cgroup values for pods and check the plan."""
