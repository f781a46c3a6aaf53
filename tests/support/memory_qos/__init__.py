"""Build pods, policies and cgroup trees for plans and audits."""
