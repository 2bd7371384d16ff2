package kafka

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore/rights"
	"github.com/multiraftd/multiraftd/router/settings"
)

func pageOnKafka(t *testing.T) string {
	t.Helper()
	page, err := os.ReadFile("../../docs/kafka.md")
	if err != nil {
		t.Fatal(err)
	}
	return string(page)
}

// described is a need as people read it.
func described(n need) string {
	var own []string
	for _, kind := range []rights.Kind{rights.Group, rights.Topic} {
		if op := n.on(kind); op != 0 {
			own = append(own, fmt.Sprintf("%v %v", op, kind))
		}
	}
	switch text := strings.Join(own, " and "); {
	case n == open:
		return "nothing"
	case n.cluster == 0:
		return text
	case text == "":
		return fmt.Sprintf("%v cluster", n.cluster)
	default:
		return fmt.Sprintf("%s, or %v cluster", text, n.cluster)
	}
}

var update = flag.Bool("update", false, "write the tables of requests in docs/kafka.md and docs/permissions.md anew")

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
		t.Errorf("%s is not what requests need: go test ./router/kafka -run TestThePageOn -update\n%s", page, rows)
	}
}

func TestThePageOnKafkaListsWhatIsServed(t *testing.T) {
	var want strings.Builder
	for _, o := range offers() {
		versions := fmt.Sprintf("%d to %d", o.min, o.max)
		if o.min == o.max {
			versions = fmt.Sprint(o.min)
		}
		fmt.Fprintf(&want, "| `%s` | %s | %s |\n", o.key.Name(), versions, described(o.need))
	}
	holdTable(t, "../../docs/kafka.md", "| Request | Versions | With authorization it takes |\n|---|---|---|\n", want.String())
}

// asRules is a need as rules are typed.
func asRules(n need) string {
	var own []string
	for _, on := range []rights.Resource{{Kind: rights.Group, Name: "g"}, {Kind: rights.Topic, Name: "orders"}} {
		if op := n.on(on.Kind); op != 0 {
			own = append(own, fmt.Sprintf("`%v %v`", op, on))
		}
	}
	if n.cluster == 0 {
		return strings.Join(own, " ")
	}
	cluster := fmt.Sprintf("`%v %v`", n.cluster, rights.TheCluster)
	if len(own) == 0 {
		return cluster
	}
	return strings.Join(own, " ") + " or " + cluster
}

func TestThePageOnRightsListsWhatKafkasRequestsNeed(t *testing.T) {
	var want strings.Builder
	for _, o := range offers() {
		needs := asRules(o.need)
		if o.need == open {
			needs = "nothing"
		}
		fmt.Fprintf(&want, "| `%s` | %s |\n", o.key.Name(), needs)
	}
	holdTable(t, "../../docs/permissions.md", "| Request | Rights |\n|---|---|\n", want.String())
}

func TestThePageOnKafkaSaysWhatBecomesOfEachSettingOfATopic(t *testing.T) {
	var want strings.Builder
	for _, part := range []struct {
		standing settings.Standing
		title    string
	}{{settings.Acts, "acts"}, {settings.Promised, "taken, since it holds already"}, {settings.Refused, "refused"}} {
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
	if !strings.Contains(pageOnKafka(t), "| Setting | | |\n|---|---|---|\n"+want.String()+"\n") {
		t.Errorf("docs/kafka.md should say:\n%s", want.String())
	}
}
