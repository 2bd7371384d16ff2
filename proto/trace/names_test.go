package trace

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"strconv"
	"strings"
	"testing"
)

func TestNamesMatchDocumentation(t *testing.T) {
	doc, err := os.ReadFile("../../docs/monitoring.md")
	if err != nil {
		t.Fatal(err)
	}

	named := map[string]bool{}
	for label, names := range map[string][]Name{"Spans": Spans, "Attributes": Attributes} {
		var quoted []string
		for _, n := range names {
			named[n.Name] = true
			quoted = append(quoted, "`"+n.Name+"`")
		}

		line := fmt.Sprintf("\n%s: %s.\n", label, strings.Join(quoted, ", "))
		if !strings.Contains(string(doc), line) {
			t.Errorf("docs/monitoring.md lacks the line%s", line)
		}
	}

	for _, name := range declaredNameConstants(t) {
		if !named[name] {
			t.Errorf("names.go declares %q, want it listed in Spans or Attributes", name)
		}
	}
}

// declaredNameConstants returns the values of the constants in names.go.
func declaredNameConstants(t *testing.T) (values []string) {
	f, err := parser.ParseFile(token.NewFileSet(), "names.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}

	ast.Inspect(f, func(n ast.Node) bool {
		if d, ok := n.(*ast.GenDecl); ok && d.Tok == token.CONST {
			for _, spec := range d.Specs {
				v, err := strconv.Unquote(spec.(*ast.ValueSpec).Values[0].(*ast.BasicLit).Value)
				if err != nil {
					t.Fatal(err)
				}
				values = append(values, v)
			}
		}
		return true
	})

	if len(values) == 0 {
		t.Fatal("parsing names.go found no constants, want at least one")
	}
	return values
}
