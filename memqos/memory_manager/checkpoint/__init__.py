"""The Memory Manager checkpoint file: decoding, encoding and checksum."""
