package remedy

import (
	"strings"
	"testing"
)

func TestPodAdviceNamesThePod(t *testing.T) {
	for addr, want := range map[string]string{
		"log-2.log.prod.svc:7081": "pod log-2 and",
		"10.0.0.7:7081":           "pod POD and",
		"[::1]:7081":              "pod POD and",
		"localhost:7081":          "pod POD and",
		"a;b.c:1":                 "pod 'a;b' and",
		"":                        "pod POD and",
	} {
		got := Platform{InKubernetes: true}.ReplaceNode(2, addr, "other:7071")
		if !strings.Contains(got, want) || strings.Contains(got, "--join") {
			t.Errorf("ReplaceNode(%q) in Kubernetes = %q, want it to contain %q and no --join", addr, got, want)
		}
	}
}

// Without its security settings, a new node's listener would admit anonymous clients.
func TestAddNodeNamesListenerSettings(t *testing.T) {
	got := Platform{KafkaListeners: []string{"", "external"}}.AddNode("other:7071", "")
	if !strings.Contains(got, " --kafka-addr HOST:PORT,external=HOST:PORT ") || !strings.Contains(got, "--kafka-sasl") {
		t.Errorf("AddNode() = %q, want both listeners and --kafka-sasl", got)
	}
}
