package kafka

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
	"github.com/multiraftd/multiraftd/router/settings"
)

const referencePage = "../../docs/kafka-reference.md"

var updateDocs = flag.Bool("update", false, "regenerate the tables in docs/kafka-reference.md and docs/permissions.md")

// checkDocTable checks that the table with the given header in a documentation page has exactly the
// given rows. With -update, it rewrites the table instead.
func checkDocTable(t *testing.T, page, header, rows string) {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}

	before, rest, found := strings.Cut(string(text), header)
	if !found {
		t.Fatalf("%s has no table that begins with %q", page, header)
	}

	end := 0
	for line := range strings.Lines(rest) {
		if !strings.HasPrefix(line, "|") {
			break
		}
		end += len(line)
	}

	if *updateDocs {
		if err := os.WriteFile(page, []byte(before+header+rows+rest[end:]), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if rest[:end] != rows {
		t.Errorf("%s is out of date: run go test ./router/kafka -run TestDocs -update\n%s", page, rows)
	}
}

func TestDocsKafkaListsSupportedAPIs(t *testing.T) {
	var want strings.Builder
	for _, o := range supportedAPIs(new(listener)) {
		versions := fmt.Sprintf("%d to %d", o.minVersion, o.maxVersion)
		if o.minVersion == o.maxVersion {
			versions = fmt.Sprint(o.minVersion)
		}
		fmt.Fprintf(&want, "| `%s` | %s |\n", o.key.Name(), versions)
	}
	checkDocTable(t, referencePage, "| Request | Versions |\n|---|---|\n", want.String())
}

// mandatoryACLOps returns the ACL operations that a request type always requires. It omits the
// operation on the transactional ID if the request can be sent without such an ID.
func mandatoryACLOps(o apiSpec) handler.RequiredOps {
	if o.key == kmsg.Produce || o.key == kmsg.FindCoordinator || o.key == kmsg.InitProducerID {
		o.requiredACLs.TransactionalID = 0
	}
	return o.requiredACLs
}

// formatRequiredOps formats the required operations in the ACL syntax of the docs.
func formatRequiredOps(n handler.RequiredOps) string {
	var own []string
	for _, on := range []acl.Resource{
		{Kind: acl.Group, Name: "g"},
		{Kind: acl.Topic, Name: "orders"},
		{Kind: acl.TransactionalID, Name: "tx"},
	} {
		if op := n.ForResourceKind(on.Kind); op != 0 {
			own = append(own, fmt.Sprintf("`%v %v`", op, on))
		}
	}

	if n.Cluster == 0 {
		return strings.Join(own, " ")
	}

	cluster := fmt.Sprintf("`%v %v`", n.Cluster, acl.ClusterResource)
	if len(own) == 0 {
		return cluster
	}
	return strings.Join(own, " ") + " or " + cluster
}

func TestDocsPermissionsListsKafkaACLs(t *testing.T) {
	var want strings.Builder
	for _, o := range supportedAPIs(new(listener)) {
		needs := formatRequiredOps(mandatoryACLOps(o))
		if o.requiredACLs == noACLRequired {
			needs = "none"
		}
		fmt.Fprintf(&want, "| `%s` | %s |\n", o.key.Name(), needs)
	}
	checkDocTable(t, "../../docs/permissions.md", "| Request | Permissions |\n|---|---|\n", want.String())
}

func TestDocsKafkaListsTopicConfigs(t *testing.T) {
	var want strings.Builder
	for _, part := range []struct {
		standing settings.SupportLevel
		title    string
	}{
		{settings.TakesEffect, "Supported"}, {settings.TakesEffectPerCluster, "Supported"},
		{settings.AlreadyGuaranteed, "Accepted"}, {settings.Unsupported, "Fixed"},
	} {
		names := map[string][]string{}
		var order []string
		for _, s := range settings.KafkaTopicSettings {
			if s.Support != part.standing {
				continue
			}
			if names[s.Description] == nil {
				order = append(order, s.Description)
			}
			names[s.Description] = append(names[s.Description], "`"+s.Name+"`")
		}

		for _, means := range order {
			fmt.Fprintf(&want, "| %s | %s | %s |\n", strings.Join(names[means], " "), part.title, means)
		}
	}
	checkDocTable(t, referencePage, "| Setting | Support | Behavior |\n|---|---|---|\n", want.String())
}
