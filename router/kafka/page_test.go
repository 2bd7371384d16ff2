package kafka

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/router/settings"
)

var update = flag.Bool("update", false, "regenerate the tables in docs/kafka.md and docs/permissions.md")

// holdTable holds the table that begins with a head against a page, or writes it there.
func holdTable(t *testing.T, page, head, rows string) {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, found := strings.Cut(string(text), head)
	if !found {
		t.Fatalf("%s has no table that begins with %q", page, head)
	}
	end := 0
	for line := range strings.Lines(rest) {
		if !strings.HasPrefix(line, "|") {
			break
		}
		end += len(line)
	}
	if *update {
		if err := os.WriteFile(page, []byte(before+head+rows+rest[end:]), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if rest[:end] != rows {
		t.Errorf("%s is out of date: run go test ./router/kafka -run TestThePageOn -update\n%s", page, rows)
	}
}

func TestThePageOnKafkaListsWhatIsServed(t *testing.T) {
	var want strings.Builder
	for _, o := range offers(new(listener)) {
		versions := fmt.Sprintf("%d to %d", o.min, o.max)
		if o.min == o.max {
			versions = fmt.Sprint(o.min)
		}
		fmt.Fprintf(&want, "| `%s` | %s |\n", o.key.Name(), versions)
	}
	holdTable(t, "../../docs/kafka.md", "| Request | Versions |\n|---|---|\n", want.String())
}

// asRules is a need as rules are typed.
func asRules(n need) string {
	var own []string
	for _, on := range []acl.Resource{{Kind: acl.Group, Name: "g"}, {Kind: acl.Topic, Name: "orders"}} {
		if op := n.on(on.Kind); op != 0 {
			own = append(own, fmt.Sprintf("`%v %v`", op, on))
		}
	}
	if n.cluster == 0 {
		return strings.Join(own, " ")
	}
	cluster := fmt.Sprintf("`%v %v`", n.cluster, acl.TheCluster)
	if len(own) == 0 {
		return cluster
	}
	return strings.Join(own, " ") + " or " + cluster
}

func TestThePageOnRightsListsWhatKafkasRequestsNeed(t *testing.T) {
	var want strings.Builder
	for _, o := range offers(new(listener)) {
		needs := asRules(o.need)
		if o.need == open {
			needs = "none"
		}
		fmt.Fprintf(&want, "| `%s` | %s |\n", o.key.Name(), needs)
	}
	holdTable(t, "../../docs/permissions.md", "| Request | Permissions |\n|---|---|\n", want.String())
}

func TestThePageOnKafkaSaysWhatBecomesOfEachSettingOfATopic(t *testing.T) {
	var want strings.Builder
	for _, part := range []struct {
		standing settings.Standing
		title    string
	}{{settings.Acts, "Supported"}, {settings.Promised, "Accepted"}, {settings.Refused, "Fixed"}} {
		names := map[string][]string{}
		var order []string
		for _, s := range settings.All {
			if s.Standing != part.standing {
				continue
			}
			if names[s.Means] == nil {
				order = append(order, s.Means)
			}
			names[s.Means] = append(names[s.Means], "`"+s.Name+"`")
		}
		for _, means := range order {
			fmt.Fprintf(&want, "| %s | %s | %s |\n", strings.Join(names[means], " "), part.title, means)
		}
	}
	holdTable(t, "../../docs/kafka.md", "| Setting | Support | Behavior |\n|---|---|---|\n", want.String())
}
