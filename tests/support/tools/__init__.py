"""Find, install and run the other programs that tests need."""
