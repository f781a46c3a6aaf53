"""Boot a real kernel under QEMU, with or without a kubelet."""
