package metadata

import (
	"fmt"
	"strings"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
)

// nodesWithListeners parses nodes separated by "|". Each word is a listener's name, or "-" for none.
// An address is NODE:POSITION.
func nodesWithListeners(text string) (nodes []*metav1.Node) {
	for listeners := range strings.SplitSeq(text, "|") {
		n := &metav1.Node{NodeId: uint64(len(nodes) + 1)}
		for i, name := range strings.Fields(listeners) {
			n.KafkaAddrs = append(n.KafkaAddrs, fmt.Sprintf("%d:%d", n.NodeId, i+1))
			n.KafkaListenerNames = append(n.KafkaListenerNames, strings.Trim(name, "-"))
		}
		nodes = append(nodes, n)
	}
	return nodes
}

// Each case looks up the second listener of the first node.
func TestKafkaListenerAddrs(t *testing.T) {
	for _, tc := range []struct{ nodes, want string }{
		{"- -|- -|-|", "[1:2 2:2]"},
		{"a b|b a|b", "[1:2 2:1 3:1]"},
		{"a b|a c|a", "[1:2]"},
		{"a b|c a", "[1:2]"},
		{"a -|- a", "[1:2]"},
		{"a b|- -|b -", "[1:2 2:2 3:1]"},
		{"- -|a b|b", "[1:2 2:2]"},
	} {
		nodes := nodesWithListeners(tc.nodes)
		if got := fmt.Sprint(KafkaListenerAt(nodes[0], 1).Addrs(nodes)); got != tc.want {
			t.Errorf("Addrs(%q) = %s, want %s", tc.nodes, got, tc.want)
		}
	}
}

func TestClientsReachRenamedKafkaListener(t *testing.T) {
	nodes := nodesWithListeners("a b|a c|c a|a|b c|c a d|c")
	for i, want := range []string{"1:2", "2:2", "3:1", "", "5:1", "", ""} {
		if got := KafkaListenerAt(nodes[0], 1).ClientAddrOn(nodes[i]); got != want {
			t.Errorf("ClientAddrOn(node %d) = %q, want %q", i+1, got, want)
		}
	}
}

func TestRequiredKafkaListeners(t *testing.T) {
	for _, tc := range []struct{ nodes, required, lacking string }{
		{"||", "[]", "[]"},
		{"|- -|", "[1]", "[1 3]"},
		{"- -|-|-", "[1]", "[]"},
		{"- -|-", "[1 2]", "[2]"},
		{"- - -|- -|- -||-", "[1 2]", "[4 5]"},
		{"a b|b a|a b", "[a b]", "[]"},
		{"b|a b|a b", "[b a]", "[1]"},
		{"b|b|a b", "[b]", "[]"},
		{"- -|a b|a b", "[a b]", "[]"},
		{"a|b|c", "[a]", "[2 3]"},
		{"a b|a b|a admin", "[a b]", "[3]"},
	} {
		nodes := nodesWithListeners(tc.nodes)
		if got := fmt.Sprint(RequiredKafkaListeners(nodes)); got != tc.required {
			t.Errorf("RequiredKafkaListeners(%q) = %s, want %s", tc.nodes, got, tc.required)
		}
		if got := fmt.Sprint(NodesLackingKafkaListener(nodes)); got != tc.lacking {
			t.Errorf("NodesLackingKafkaListener(%q) = %s, want %s", tc.nodes, got, tc.lacking)
		}
	}
}
