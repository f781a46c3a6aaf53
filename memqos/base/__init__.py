"""What every layer needs: quantities, durations, versions, distributions and wording."""
