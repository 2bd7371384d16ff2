package layers

import (
	"go/ast"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	testNamePattern = regexp.MustCompile("`(Test\\w+)`")
	// lastCellPattern matches the last cell of a table row.
	lastCellPattern = regexp.MustCompile(`(?m)[^|\n]*\|$`)
)

// sectionsWithoutGuarantees are the anchors of docs/guarantees.md that need no test.
var sectionsWithoutGuarantees = splitWords("guarantees what-is-not-guaranteed")

// readGuaranteeTable returns the section of the testing page that maps guarantees to their tests.
func readGuaranteeTable(t *testing.T) string {
	t.Helper()
	page, err := os.ReadFile("../../docs/internals/testing.md")
	if err != nil {
		t.Fatal(err)
	}

	const heading = "\n## Tests of the guarantees\n"
	_, rest, found := strings.Cut(string(page), heading)
	if !found {
		t.Fatalf("the testing page lacks the heading %q", heading)
	}

	section, _, _ := strings.Cut(rest, "\n## ")
	return section
}

func TestGuaranteeTableCoversEverySection(t *testing.T) {
	page, err := os.ReadFile("../../docs/guarantees.md")
	if err != nil {
		t.Fatal(err)
	}

	table := readGuaranteeTable(t)
	for _, anchor := range headingAnchors(page) {
		hasRow := strings.Contains(table, "(../guarantees.md#"+anchor+") |")
		if !hasRow && !slices.Contains(sectionsWithoutGuarantees, anchor) {
			t.Errorf("the testing page has no row for the guarantees in section %s", anchor)
		}
	}
}

func TestGuaranteeTableNamesRealTests(t *testing.T) {
	tree, err := loadTree(os.DirFS("../.."))
	if err != nil {
		t.Fatal(err)
	}

	isDeclared := map[string]bool{}
	for _, file := range tree.files {
		for _, decl := range file.syntaxTree.Decls {
			if function, ok := decl.(*ast.FuncDecl); ok && file.isTest {
				isDeclared[function.Name.Name] = true
			}
		}
	}

	for _, match := range testNamePattern.FindAllStringSubmatch(readGuaranteeTable(t), -1) {
		if !isDeclared[match[1]] {
			t.Errorf("the testing page names the test %s, which does not exist", match[1])
		}
	}
}

func TestGuaranteeTableNamesRealMutations(t *testing.T) {
	cells := lastCellPattern.FindAllString(readGuaranteeTable(t), -1)
	names := inlineCode.FindAllString(strings.Join(cells, "\n"), -1)
	if len(names) == 0 {
		t.Fatal("the last column of the table of guarantees names no mutation")
	}

	mutations := os.DirFS("../sim/planted")
	for _, name := range names {
		if _, err := fs.Stat(mutations, strings.Trim(name, "`")+".bug"); err != nil {
			t.Errorf("the testing page names the mutation %s, which does not exist: %v", name, err)
		}
	}
}
