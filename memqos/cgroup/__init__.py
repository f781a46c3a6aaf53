"""Parse the memory interface files of cgroup v2.

Unknown keys are kept. A missing key means that the value is unknown, not 0.
Source: cgroup-v2.rst and mm/memcontrol.c in the Linux kernel.
"""
