package main

import (
	"fmt"
	"io"
	"net"
)

// kafkaAddrs returns the Kafka listen addresses of node i, or nil if Kafka is disabled.
func (o *devClusterOptions) kafkaAddrs(i int) []string {
	if o.kafkaPort == 0 {
		return nil
	}
	return []string{fmt.Sprintf("127.0.0.1:%d", o.kafkaPort-1+i)}
}

// defaultKafkaPort returns the Kafka port of node 1 when --kafka-port is not set. Another program,
// such as Kafka itself, may be using one of the ports. In that case defaultKafkaPort prints a
// warning and returns 0, so the cluster starts without Kafka listeners.
func (o *devClusterOptions) defaultKafkaPort(stderr io.Writer) int {
	port := devKafkaPort
	if o.basePort != devBasePort {
		port = o.basePort + devKafkaPortOffset
	}

	for i := range min(max(o.nodeCount, 0), devNodesMax) {
		lis, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port+i))
		if err == nil {
			err = lis.Close()
		}

		if err != nil {
			fmt.Fprintf(stderr, "starting without Kafka listeners: %v. "+
				"Choose other ports with --kafka-port (make run ARGS='--kafka-port %d')\n", err, port+100)
			return 0
		}
	}

	return port
}
