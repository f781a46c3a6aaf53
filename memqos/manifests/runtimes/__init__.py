"""Read the memory sizes that a container gives to the JVM, Node.js or Go.

Start with `sizes`. `launches` finds the programs that a container starts.
"""
