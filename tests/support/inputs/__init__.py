"""Load the archives, vectors and samples that several subjects share."""
