"""Boot history and reboot forecasts."""
