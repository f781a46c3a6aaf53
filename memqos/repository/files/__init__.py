"""The files of a repository as plain data: their paths, their content, and their errors."""
