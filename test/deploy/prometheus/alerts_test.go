package prometheus

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// requireTools skips the test outside `make test-deploy`. Under that target, it fails the test if
// one of the tools is not installed.
func requireTools(t *testing.T, tools ...string) {
	t.Helper()
	if os.Getenv("TEST_DEPLOY") == "" {
		t.Skip("make test-deploy runs this")
	}

	for _, tool := range tools {
		if _, err := exec.LookPath(tool); err != nil {
			t.Fatal(err)
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func readFile(t *testing.T, file string) []byte {
	t.Helper()
	text, err := os.ReadFile(file)
	must(t, err)
	return text
}

// decodeStrict decodes a YAML file into v and rejects unknown keys.
func decodeStrict(t *testing.T, file string, v any) {
	t.Helper()
	d := yaml.NewDecoder(bytes.NewReader(readFile(t, file)))
	d.KnownFields(true)
	if err := d.Decode(v); err != nil {
		t.Fatalf("decoding %s failed: %v", file, err)
	}
}

type alertRuleFile struct {
	Groups []struct {
		Name  string
		Rules []struct {
			Alert, Expr, For    string
			Labels, Annotations map[string]string
		}
	}
}

// alertNames returns the names of the alerts in order, and checks their severity and annotations.
func alertNames(t *testing.T) (names []string) {
	t.Helper()
	var r alertRuleFile
	decodeStrict(t, "alerts.yaml", &r)
	for _, g := range r.Groups {
		for _, rule := range g.Rules {
			names = append(names, rule.Alert)
			if s := rule.Labels["severity"]; s != "warning" && s != "critical" {
				t.Errorf("alert %s has severity %q, want warning or critical", rule.Alert, s)
			}
			if rule.Annotations["summary"] == "" || rule.Annotations["description"] == "" {
				t.Errorf("%s has no summary or no description", rule.Alert)
			}
		}
	}

	if len(names) == 0 {
		t.Fatal("alerts.yaml defines no alerts")
	}
	return names
}

// promtoolTestFiles lists the files with promtool unit tests.
var promtoolTestFiles = []string{"alerts_test.yaml", "alerts_hours_test.yaml"}

type promtoolTestFile struct {
	RuleFiles []string `yaml:"rule_files"`
	Interval  string   `yaml:"evaluation_interval"`
	Tests     []struct {
		Name, Interval string
		Series         []struct{ Series, Values string } `yaml:"input_series"`
		Checks         []struct {
			At    string `yaml:"eval_time"`
			Alert string `yaml:"alertname"`
			Want  []any  `yaml:"exp_alerts"`
		} `yaml:"alert_rule_test"`
	}
}

func TestAlertsHaveFiringAndNonFiringTests(t *testing.T) {
	fires := map[string]bool{}
	quiet := map[string]bool{}
	for _, file := range promtoolTestFiles {
		var u promtoolTestFile
		decodeStrict(t, file, &u)
		for _, test := range u.Tests {
			for _, c := range test.Checks {
				if len(c.Want) > 0 {
					fires[c.Alert] = true
				} else {
					quiet[c.Alert] = true
				}
			}
		}
	}

	for _, name := range alertNames(t) {
		if !fires[name] || !quiet[name] {
			t.Errorf("alert %s has a firing test: %v, a non-firing test: %v, want both", name, fires[name], quiet[name])
		}
	}
}

var (
	alertNamePattern = regexp.MustCompile(`\bMultiraftd\w+`)
	// alertLinePattern matches a line in docs/troubleshooting.md that names an alert.
	alertLinePattern   = regexp.MustCompile("(?m)^- Alert: `(\\w+)`")
	causeAndFixPattern = regexp.MustCompile(`(?m)^\*\*Cause:\*\* .{20,}\n(?s:.*)^\*\*Fix:\*\* .{20,}`)
)

// TestAlertsHaveTroubleshootingDocs checks that docs/troubleshooting.md gives a cause and a fix for
// each alert.
func TestAlertsHaveTroubleshootingDocs(t *testing.T) {
	explained := map[string]bool{}
	for section := range strings.SplitSeq(string(readFile(t, "../../docs/troubleshooting.md")), "\n#") {
		for _, alert := range alertLinePattern.FindAllStringSubmatch(section, -1) {
			explained[alert[1]] = causeAndFixPattern.MatchString(section)
		}
	}

	for _, name := range alertNames(t) {
		if !explained[name] {
			t.Errorf("docs/troubleshooting.md has no section with a cause and a fix for %s", name)
		}
		delete(explained, name)
	}

	for name := range explained { // each is reported separately, so order does not matter
		t.Errorf("docs/troubleshooting.md has a section for %s, which is not an alert", name)
	}
}

// TestAlertTableMatchesRules checks that the table in docs/monitoring.md lists exactly the critical
// alerts. It also checks that the docs name no alert that does not exist.
func TestAlertTableMatchesRules(t *testing.T) {
	page := readFile(t, "../../docs/monitoring.md")
	var r alertRuleFile
	decodeStrict(t, "alerts.yaml", &r)
	for _, rule := range r.Groups[0].Rules {
		isListed := bytes.Contains(page, []byte("\n| `"+rule.Alert+"` |"))
		if severity := rule.Labels["severity"]; isListed != (severity == "critical") {
			t.Errorf("docs/monitoring.md lists the %s alert %s = %t, want %t",
				severity, rule.Alert, isListed, !isListed)
		}
	}

	names := alertNames(t)
	for _, file := range []string{"monitoring.md", "troubleshooting.md"} {
		for _, name := range alertNamePattern.FindAllString(string(readFile(t, "../../docs/"+file)), -1) {
			if !slices.Contains(names, name) {
				t.Errorf("docs/%s names %s, which is not an alert", file, name)
			}
		}
	}
}

func runPromtool(args ...string) (string, error) {
	out, err := exec.Command("promtool", args...).CombinedOutput()
	return string(out), err
}

func TestPromtoolChecksPass(t *testing.T) {
	requireTools(t, "promtool")
	for _, args := range [][]string{
		{"check", "rules", "--lint=all", "--lint-fatal", "alerts.yaml"},
		append([]string{"test", "rules"}, promtoolTestFiles...),
		{"check", "config", "prometheus.yaml"},
	} {
		if out, err := runPromtool(args...); err != nil {
			t.Errorf("promtool %v: %v\n%s", args, err, out)
		}
	}
}

// TestPromtoolDetectsNeverFiringAlerts checks that every alert has an effective promtool unit test.
// It replaces every alert expression with one that never fires. The unit tests must then fail for
// each alert.
func TestPromtoolDetectsNeverFiringAlerts(t *testing.T) {
	requireTools(t, "promtool")
	var r alertRuleFile
	text := readFile(t, "alerts.yaml")
	must(t, yaml.Unmarshal(text, &r))

	dir := t.TempDir()
	args := []string{"test", "rules"}
	for _, file := range promtoolTestFiles {
		at := filepath.Join(dir, file)
		must(t, os.WriteFile(at, readFile(t, file), 0o644))
		args = append(args, at)
	}

	for _, rule := range r.Groups[0].Rules {
		line := []byte("expr: " + rule.Expr + "\n")
		if bytes.Count(text, line) != 1 {
			t.Fatalf("alerts.yaml has the expr line of %s %d times, want exactly once",
				rule.Alert, bytes.Count(text, line))
		}
		text = bytes.Replace(text, line, []byte("expr: vector(0) > 1\n"), 1)
	}

	must(t, os.WriteFile(filepath.Join(dir, "alerts.yaml"), text, 0o644))
	out, err := runPromtool(args...)
	if err == nil {
		t.Error("promtool test rules passed with alerts that never fire, want a failure")
	}

	for _, rule := range r.Groups[0].Rules {
		if !strings.Contains(out, "alertname: "+rule.Alert+",") {
			t.Errorf("no promtool test failed after alert %s was changed to never fire", rule.Alert)
		}
	}
}
