package layers

import (
	"go/ast"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// parseErrorDocTables parses the tables in docs/errors.md. It maps each row's first cell, without
// backquotes, to the rest of the row.
func parseErrorDocTables(t *testing.T) map[string]string {
	t.Helper()
	page, err := os.ReadFile("../../docs/errors.md")
	if err != nil {
		t.Fatal(err)
	}

	rows := make(map[string]string)
	for line := range strings.Lines(string(page)) {
		name, rest, ok := strings.Cut(strings.TrimPrefix(line, "| `"), "` | ")
		if !ok || !strings.HasPrefix(line, "| `") {
			continue
		}
		if _, twice := rows[name]; twice {
			t.Errorf("docs/errors.md has two rows for %s, want one", name)
		}
		rows[name] = rest
	}

	return rows
}

func TestErrorDocsListEveryClientReason(t *testing.T) {
	tree, err := loadTree(os.DirFS("../.."))
	if err != nil {
		t.Fatal(err)
	}

	reasons := clientErrorReasons(tree)
	if len(reasons) == 0 {
		t.Fatal("client/errors.go declares no constants of type Reason: has it moved?")
	}

	rows := parseErrorDocTables(t)
	for _, r := range reasons {
		if rows[r] == "" {
			t.Errorf("docs/errors.md has no row for the reason %s", r)
		}
	}
}

// clientErrorReasons returns the values of the Reason constants in package client.
func clientErrorReasons(t *sourceTree) []string {
	var reasons []string
	at := slices.IndexFunc(t.files, func(f sourceFile) bool { return f.path == "client/errors.go" })
	if at < 0 {
		return nil
	}

	ast.Inspect(t.files[at].syntaxTree, func(n ast.Node) bool {
		spec, ok := n.(*ast.ValueSpec)
		if !ok {
			return true
		}
		if typ, ok := spec.Type.(*ast.Ident); !ok || typ.Name != "Reason" {
			return true
		}

		for _, v := range spec.Values {
			lit, ok := v.(*ast.BasicLit)
			if !ok {
				continue
			}
			if s, err := strconv.Unquote(lit.Value); err == nil {
				reasons = append(reasons, s)
			}
		}

		return true
	})
	return reasons
}
