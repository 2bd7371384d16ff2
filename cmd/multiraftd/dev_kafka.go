package main

import (
	"fmt"
	"io"
	"net"
)

// kafkaAddrs is where node i serves Kafka's clients.
func (o *devOptions) kafkaAddrs(i int) []string {
	if o.kafka == 0 {
		return nil
	}
	return []string{fmt.Sprintf("127.0.0.1:%d", o.kafka-1+i)}
}

// defaultKafkaPort is that of the first node where nobody has named one; 0 when another program, such as Kafka itself, has one of
// the ports: that costs a line, and not the cluster.
func (o *devOptions) defaultKafkaPort(stderr io.Writer) int {
	port := devKafkaPort
	if o.basePort != devBasePort {
		port = o.basePort + devKafkaOffset
	}
	for i := range min(max(o.nodes, 0), devNodesMax) {
		lis, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port+i))
		if err == nil {
			err = lis.Close()
		}
		if err != nil {
			fmt.Fprintf(stderr, "starting without Kafka listeners: %v. Choose other ports with --kafka-port (make run ARGS='--kafka-port %d')\n", err, port+100)
			return 0
		}
	}
	return port
}
