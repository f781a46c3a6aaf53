"""Run the examples and the code blocks of the documentation."""
