"""The Memory Manager checkpoint file: decoding, encoding and checksum.

Start with `loader`, which reads the file as kubelet does, with `decoder` and `checksum`.
"""
