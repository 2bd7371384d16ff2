package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// conformanceDocPath is the document that lists the tests of conformance to the Raft paper.
const conformanceDocPath = "testdata/conformance.md"

// paperCitation is a sentence from the Raft paper or dissertation, and the section in which it
// appears. Each conformance test checks one such sentence.
type paperCitation struct{ section, sentence string }

// citationPattern matches the quotation at the start of a conformance test's doc comment, which has
// the form Section 5.2: "quoted sentence".
var citationPattern = regexp.MustCompile(`^([^":]+): "([^"]+)"(\s|$)`)

// parseCitations returns the citation in the doc comment of each conformance test, by test name.
func parseCitations(t *testing.T) map[string]paperCitation {
	t.Helper()
	files, err := filepath.Glob("conformance_*_test.go")
	must(t, err)
	all := map[string]paperCitation{}

	for _, name := range files {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments)
		must(t, err)
		for _, d := range file.Decls {
			f, ok := d.(*ast.FuncDecl)
			if !ok || !strings.HasPrefix(f.Name.Name, "TestPaper") {
				continue
			}

			comment := strings.Join(strings.Fields(f.Doc.Text()), " ")
			q := citationPattern.FindStringSubmatch(comment)
			if q == nil {
				t.Errorf(
					"%s: the comment of %s has no citation, want it to start with a Raft paper "+
						"section and quotation", name, f.Name.Name)
				continue
			}

			all[f.Name.Name] = paperCitation{q[1], strings.TrimRight(q[2], ".")}
		}
	}

	return all
}

func TestConformanceDocListsEveryTest(t *testing.T) {
	page, err := os.ReadFile(conformanceDocPath)
	must(t, err)
	want := parseCitations(t)
	cases := map[string]bool{}
	if len(want) < 20 {
		t.Fatalf("found %d conformance tests, want at least 20", len(want))
	}

	for line := range strings.Lines(string(page)) {
		cells := strings.Split(strings.Trim(strings.TrimSpace(line), "|"), "|")
		if !strings.HasPrefix(line, "|") || len(cells) != 4 || !strings.Contains(line, "`TestPaper") {
			continue
		}

		for i, c := range cells {
			cells[i] = strings.TrimSpace(c)
		}

		test := strings.Trim(cells[3], "`")
		c, ok := want[test]
		if !ok {
			t.Errorf("%s has a row for unknown or already listed test %s, want one row per test",
				conformanceDocPath, test)
			continue
		}

		delete(want, test)
		if cells[0] == "" || cases[cells[0]] {
			t.Errorf("%s: the row for %s has case name %q, want a unique, nonempty name",
				conformanceDocPath, test, cells[0])
		}

		cases[cells[0]] = true
		if got := (paperCitation{cells[2], cells[1]}); got != c {
			t.Errorf("%s: the row for %s cites\n%+v, want the test's citation\n%+v", conformanceDocPath, test, got, c)
		}
	}

	for test, c := range want {
		t.Errorf("%s lacks the row\n| CASE | %s | %s | `%s` |", conformanceDocPath, c.sentence, c.section, test)
	}
}
