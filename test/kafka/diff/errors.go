package main

import "errors"

var (
	// errStateNotReached ends a wait for a precondition. From multiraftd it is a failure. From Kafka
	// it means only that there is nothing to compare with.
	errStateNotReached = errors.New("the cluster did not reach this state in time")
	errKafkaNotReady   = errors.New("the Apache Kafka cluster did not become ready")
)
