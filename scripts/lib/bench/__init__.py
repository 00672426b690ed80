"""Measures Starling beside Docker Swarm. `scripts/bench` provides the programs, and runs it."""
