apiVersion: v2
name: simulation
description: Workloads for TestSimulation, which checks the simulated machines.
version: 1.0.0
