package prometheus

import (
	"bytes"
	"encoding/json"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// dashboard holds the fields of Grafana's model that these tests check. test/tools/manifests checks
// the whole model.
type dashboard struct {
	UID, Title string
	Panels     []panel
	Links      []struct{ URL string }
	Templating struct{ List []struct{ Name string } }
}

type panel struct {
	ID          int
	Type, Title string
	GridPos     struct{ X, Y, W, H int }
	Datasource  struct{ UID string }
	Targets     []struct{ Expr, RefID string }
}

func loadDashboards(t *testing.T) map[string]dashboard {
	t.Helper()
	files, err := filepath.Glob("../grafana/dashboards/*.json")
	must(t, err)
	all := map[string]dashboard{}

	for _, file := range files {
		var d dashboard
		if err := json.NewDecoder(bytes.NewReader(readFile(t, file))).Decode(&d); err != nil {
			t.Fatalf("decoding %s failed: %v", file, err)
		}
		all[filepath.Base(file)] = d
	}

	if len(all) == 0 {
		t.Fatal("no files match ../grafana/dashboards/*.json")
	}
	return all
}

var variablePattern = regexp.MustCompile(`\$\{?([a-z_]+)`)

// builtInVariables lists the variables that Grafana or the data source provides.
var builtInVariables = map[string]bool{"__rate_interval": true}

func TestDashboardPanelsAreWellFormed(t *testing.T) {
	uids := map[string]bool{}
	for _, d := range loadDashboards(t) {
		uids[d.UID] = true
	}

	for name, d := range loadDashboards(t) {
		vars := map[string]bool{}
		ids := map[int]bool{}
		for _, v := range d.Templating.List {
			vars[v.Name] = true
		}

		for i, p := range d.Panels {
			if ids[p.ID] || p.ID == 0 {
				t.Errorf("%s: panel %q has ID %d, want a unique, non-zero ID", name, p.Title, p.ID)
			}

			ids[p.ID] = true
			if p.Type != "row" && len(p.Targets) == 0 {
				t.Errorf("%s: panel %q has no queries", name, p.Title)
			}

			for _, other := range d.Panels[:i] {
				if panelsOverlap(p, other) {
					t.Errorf("%s: panel %q overlaps panel %q", name, p.Title, other.Title)
				}
			}

			for _, q := range p.Targets {
				for _, v := range variablePattern.FindAllStringSubmatch(q.Expr+p.Datasource.UID, -1) {
					if !vars[v[1]] && !builtInVariables[v[1]] {
						t.Errorf("%s: panel %q uses the undefined variable $%s", name, p.Title, v[1])
					}
				}
			}
		}

		for _, l := range d.Links {
			if uid, ok := strings.CutPrefix(l.URL, "/d/"); !ok || !uids[uid] {
				t.Errorf("%s: link URL = %s, want /d/ and the UID of an existing dashboard", name, l.URL)
			}
		}
	}
}

func panelsOverlap(a, b panel) bool {
	p, q := a.GridPos, b.GridPos
	return p.X < q.X+q.W && q.X < p.X+p.W && p.Y < q.Y+q.H && q.Y < p.Y+p.H || p.X+p.W > 24
}

// metricNamePattern matches the metric names in a PromQL expression.
var metricNamePattern = regexp.MustCompile(`\bmultiraft_[a-z_]+`)

func TestQueriesUseDocumentedMetrics(t *testing.T) {
	table := string(readFile(t, "../../docs/metrics.md"))
	check := func(where, expr string) {
		for _, m := range metricNamePattern.FindAllString(expr, -1) {
			plain := m
			for _, suffix := range []string{"_bucket", "_sum", "_count"} {
				plain = strings.TrimSuffix(plain, suffix)
			}
			if !strings.Contains(table, "| `"+m+"` |") && !strings.Contains(table, "| `"+plain+"` |") {
				t.Errorf("%s queries metric %s, which docs/metrics.md does not list", where, m)
			}
		}
	}

	for name, d := range loadDashboards(t) {
		for _, p := range d.Panels {
			for _, q := range p.Targets {
				check(name+": "+p.Title, q.Expr)
			}
		}
	}

	var r alertRuleFile
	decodeStrict(t, "alerts.yaml", &r)
	for _, rule := range r.Groups[0].Rules {
		check(rule.Alert, rule.Expr)
	}
}
