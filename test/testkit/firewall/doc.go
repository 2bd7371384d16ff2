// Package firewall injects faults into the links between the nodes of an in-process cluster. It
// works on the fake clock and on the real one. Clients dial past it, so they reach every node.
package firewall
