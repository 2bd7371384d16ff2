package layers

import (
	"go/ast"
	"go/token"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// healthReasons finds what `mrctl cluster health` and `node can-stop` can say is wrong, as patterns: the first argument
// of health.List's Add in router, and the field What of a Finding in actors and of a HealthReason in router.
func healthReasons(t *testing.T, tree *tree) []string {
	t.Helper()
	var all []string
	take := func(f file, e ast.Expr) {
		pattern, ok := patternOf(e)
		if !ok {
			return // it passes on what another place says
		}
		if pattern == "" {
			t.Errorf("%s: a reason whose text can't be read from the source", f.path)
		}
		all = append(all, pattern)
	}
	for _, f := range tree.files {
		lists := f.dir == "router/internal/health" || f.dir == "router/internal/lag"
		if f.test || !lists && f.dir != "router/broker" && f.dir != "actors" {
			continue
		}
		ast.Inspect(f.syntax, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.CallExpr:
				if s, ok := n.Fun.(*ast.SelectorExpr); ok && s.Sel.Name == "Add" && len(n.Args) == 3 && lists {
					take(f, n.Args[0])
				}
			case *ast.KeyValueExpr:
				if key, ok := n.Key.(*ast.Ident); ok && key.Name == "What" {
					take(f, n.Value)
				}
			}
			return true
		})
	}
	return all
}

var verb = regexp.MustCompile(`%[a-z]`)

// patternOf turns a text with verbs into one with gaps. ok is false for a variable.
func patternOf(e ast.Expr) (pattern string, ok bool) {
	switch e := e.(type) {
	case *ast.Ident, *ast.SelectorExpr:
		return "", false
	case *ast.BasicLit:
		text, err := strconv.Unquote(e.Value)
		if err != nil {
			return "", true
		}
		return verb.ReplaceAllString(regexp.QuoteMeta(text), `\S+`), true
	case *ast.BinaryExpr: // what is wrong + "..."
		if rest, ok := patternOf(e.Y); ok && e.Op == token.ADD {
			return `\S+` + rest, true
		}
	case *ast.CallExpr:
		if s, ok := e.Fun.(*ast.SelectorExpr); ok && s.Sel.Name == "Sprintf" {
			return patternOf(e.Args[0])
		}
	}
	return "", true
}

var (
	// findingLine matches a health finding as a section of docs/troubleshooting.md lists it.
	findingLine = regexp.MustCompile("(?m)^- Finding: `([^`]+)`")
	causeAndFix = regexp.MustCompile(`(?m)^\*\*Cause:\*\* .{20,}\n(?s:.*)^\*\*Fix:\*\* .{20,}`)
)

// TestHealthFindingsAreDocumented checks that docs/troubleshooting.md gives a cause and a fix for
// every health finding in the code, and lists no finding that the code cannot report.
func TestHealthFindingsAreDocumented(t *testing.T) {
	tree, err := load(os.DirFS("../.."))
	if err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile("../../docs/troubleshooting.md")
	if err != nil {
		t.Fatal(err)
	}
	explained := map[string]bool{}
	for section := range strings.SplitSeq(string(page), "\n#") {
		findings := findingLine.FindAllStringSubmatch(section, -1)
		if len(findings) != strings.Count(section, "Finding:") {
			t.Errorf("malformed Finding line in section %.60q", section)
		}
		for _, finding := range findings {
			if !causeAndFix.MatchString(section) {
				t.Errorf("the section for %q has no cause or no fix", finding[1])
			}
			explained[finding[1]] = false
		}
	}
	patterns := healthReasons(t, tree)
	if len(patterns) < 10 {
		t.Errorf("only %d reasons found: have they moved?", len(patterns))
	}
	for _, p := range patterns {
		found := false
		for reason := range explained {
			if regexp.MustCompile("^" + p + "$").MatchString(reason) {
				explained[reason], found = true, true
			}
		}
		if !found {
			t.Errorf("docs/troubleshooting.md does not explain %q", p)
		}
	}
	for reason, known := range explained {
		if !known {
			t.Errorf("docs/troubleshooting.md explains %q, which is not a health finding", reason)
		}
	}
}
