"""Find, render and read the manifests in a repository whose content is not trusted."""
