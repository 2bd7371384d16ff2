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

// healthFindingPatterns returns a regular expression for each problem message that `mrctl cluster
// health` and `mrctl node can-stop` can print. It finds the messages in the source: in calls of
// health.FindingList.Add and of add in package safety, and in the What field of struct
// literals.
func healthFindingPatterns(t *testing.T, tree *sourceTree) []string {
	t.Helper()
	var all []string
	take := func(f sourceFile, e ast.Expr) {
		pattern, ok := formatToRegexp(e)
		if !ok {
			// The expression is a variable, not a literal. Its text is collected where the variable
			// is defined.
			return
		}

		if pattern == "" {
			t.Errorf("%s: a reason whose text can't be read from the source", f.path)
		}
		all = append(all, pattern)
	}

	for _, f := range tree.files {
		lists := f.dir == "router/broker/health" || f.dir == "router/broker/lag"
		isMirror := f.dir == "internal/safety"
		hasLiterals := isMirror || f.dir == "router/broker/inspect" || f.dir == "actors/controller" ||
			f.dir == "node/internal/registryapi" || f.dir == "router/access"
		if f.isTest || !lists && !hasLiterals {
			continue
		}

		ast.Inspect(f.syntaxTree, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.CallExpr:
				if s, ok := n.Fun.(*ast.SelectorExpr); ok && s.Sel.Name == "Add" && len(n.Args) == 4 && lists {
					take(f, n.Args[1])
				} else if ok && s.Sel.Name == "add" && isMirror {
					take(f, n.Args[1])
					all[len(all)-1] = `mirrored topic \S+ ` + all[len(all)-1]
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

var formatVerbPattern = regexp.MustCompile(`%[a-z]`)

// formatToRegexp converts a format string to a regular expression with a wildcard for each verb. ok
// is false if e is a variable.
func formatToRegexp(e ast.Expr) (pattern string, ok bool) {
	switch e := e.(type) {
	case *ast.Ident, *ast.SelectorExpr:
		return "", false
	case *ast.BasicLit:
		text, err := strconv.Unquote(e.Value)
		if err != nil {
			return "", true
		}
		return formatVerbPattern.ReplaceAllString(regexp.QuoteMeta(text), `\S+`), true
	case *ast.BinaryExpr: // a concatenation such as subject + " is down"
		if rest, ok := formatToRegexp(e.Y); ok && e.Op == token.ADD {
			return `\S+` + rest, true
		}
	case *ast.CallExpr:
		if s, ok := e.Fun.(*ast.SelectorExpr); ok && s.Sel.Name == "Sprintf" {
			return formatToRegexp(e.Args[0])
		}
	}
	return "", true
}

var (
	// healthFindingLinePattern matches a line of docs/troubleshooting.md that quotes a problem
	// message of `mrctl cluster health`.
	healthFindingLinePattern = regexp.MustCompile("(?m)^- Finding: `([^`]+)`")
	causeAndFixPattern       = regexp.MustCompile(`(?m)^\*\*Cause:\*\* .{20,}\n(?s:.*)^\*\*Fix:\*\* .{20,}`)
)

// TestDocumentedFindingsExist checks that the code can report each health finding that
// docs/troubleshooting.md quotes, and that its section has a cause and a fix. A finding whose own
// advice is the whole fix needs no section.
func TestDocumentedFindingsExist(t *testing.T) {
	tree, err := loadTree(os.DirFS("../.."))
	if err != nil {
		t.Fatal(err)
	}

	page, err := os.ReadFile("../../docs/troubleshooting.md")
	if err != nil {
		t.Fatal(err)
	}

	explained := map[string]bool{}
	for section := range strings.SplitSeq(string(page), "\n#") {
		findings := healthFindingLinePattern.FindAllStringSubmatch(section, -1)
		if len(findings) != strings.Count(section, "Finding:") {
			t.Errorf("malformed Finding line in section %.60q", section)
		}

		for _, finding := range findings {
			if !causeAndFixPattern.MatchString(section) {
				t.Errorf("the section for %q has no cause or no fix", finding[1])
			}
			explained[finding[1]] = false
		}
	}

	patterns := healthFindingPatterns(t, tree)
	if len(patterns) < 10 {
		t.Errorf("only %d reasons found: have they moved?", len(patterns))
	}

	if len(explained) == 0 {
		t.Error("docs/troubleshooting.md quotes no finding")
	}

	for _, p := range patterns {
		for reason := range explained {
			if regexp.MustCompile("^" + p + "$").MatchString(reason) {
				explained[reason] = true
			}
		}
	}

	for reason, known := range explained {
		if !known {
			t.Errorf("docs/troubleshooting.md explains %q, which is not a health finding", reason)
		}
	}
}
