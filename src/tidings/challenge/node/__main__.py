"""`python -m tidings.challenge.node DESIGN`: a node on stdin and stdout."""

from tidings.challenge.node.launch import main

main()
