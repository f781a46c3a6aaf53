"""Find the file and line that the user must edit to resolve a finding. Start with `findings`."""
