package main

import (
	"strings"
	"testing"
	"time"
)

func TestWhoIsNotReachedIsNamedWithWhereTheAddressesComeFrom(t *testing.T) {
	c := start(t, 1)
	c.cluster.StopNode(1)
	r := c.run(nil, "topic", "list", "--timeout", "100ms")
	if r.code != exitUnreachable || !strings.Contains(r.stderr, "no node is reachable: "+c.cluster.Addrs()[0]+": connection refused") || !strings.Contains(r.stderr, "check the node addresses that you passed with --addr") {
		t.Errorf("%+v", r)
	}
}

func TestTheClientsLogIsToldInWords(t *testing.T) {
	var stderr strings.Builder
	o := options{stderr: &together{Writer: &stderr}}
	o.logger().Warn("multiraftd: no node is reachable; retrying", "call", "read t/0", "for", 3*time.Second)
	o.logger().Info("multiraftd: the cluster is reachable again")
	if want := "mrctl: no node is reachable; retrying: call read t/0, for 3s\nmrctl: the cluster is reachable again\n"; stderr.String() != want {
		t.Errorf("%q, want %q", stderr.String(), want)
	}
}
