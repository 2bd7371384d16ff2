package layers

import (
	"fmt"
	"go/ast"
	"go/token"
	"strings"
	"testing"
	"unicode/utf8"
)

const (
	// fileLinesMax does not count blank lines and comments, so removing them gains nothing.
	fileLinesMax   = 500
	lineColumnsMax = 120
	tabColumns     = 4
	// A word that is longer, such as a URL or a regular expression, may overflow its line.
	wordBytesMax = 80
)

func (fs *violationList) checkFileLength(f sourceFile) {
	count := 0
	for _, line := range f.lines {
		line = strings.TrimSpace(line)
		if line != "" && !strings.HasPrefix(line, "//") {
			count++
		}
	}

	if count > fileLinesMax && !f.generated {
		fs.add(f.path, "%d lines of code; at most %d: split the file by job", count, fileLinesMax)
	}
}

func (fs *violationList) checkLineLengths(fset *token.FileSet, f sourceFile) {
	if f.generated {
		return
	}

	exempt := unsplittableLines(fset, f.syntaxTree)
	for i, line := range f.lines {
		columns := utf8.RuneCountInString(line) + (tabColumns-1)*strings.Count(line, "\t")
		if columns > lineColumnsMax && !exempt[i+1] {
			fs.add(fmt.Sprintf("%s:%d", f.path, i+1), "%d columns; at most %d", columns, lineColumnsMax)
		}
	}
}

// unsplittableLines returns the numbers of the lines that have a long raw string, the output of an
// example, or a very long word in a string or a comment.
func unsplittableLines(fset *token.FileSet, file *ast.File) map[int]bool {
	lines := map[int]bool{}
	add := func(n ast.Node) {
		for line := fset.Position(n.Pos()).Line; line <= fset.Position(n.End()).Line; line++ {
			lines[line] = true
		}
	}

	for n := range ast.Preorder(file) {
		literal, ok := n.(*ast.BasicLit)
		if ok && (hasLongWord(literal.Value) || literal.Value[0] == '`' && len(literal.Value) > wordBytesMax) {
			add(n)
		}
	}

	for _, group := range file.Comments {
		for _, comment := range group.List {
			if hasLongWord(comment.Text) || strings.HasPrefix(group.List[0].Text, "// Output:") {
				add(comment)
			}
		}
	}

	return lines
}

func hasLongWord(text string) bool {
	for word := range strings.FieldsSeq(text) {
		if len(word) > wordBytesMax {
			return true
		}
	}
	return false
}

func TestLengthLimits(t *testing.T) {
	words := strings.Repeat("word ", 22)
	for _, c := range []struct {
		name, body string
		want       int
	}{
		{"120 columns", `var _ = "` + words + `"`, 0},
		{"121 columns", `var _ = "` + words + `x"`, 1},
		{"a tab", "\t// " + words + "word", 1},
		{"a raw string", "var _ = `" + words + words + "`", 0},
		{"a URL", "// https://example.com/" + strings.Repeat("path/", 30), 0},
		{"many lines of code", strings.Repeat("var _ int\n", fileLinesMax), 1},
		{"many comments", strings.Repeat("// comment\n\n", fileLinesMax), 0},
	} {
		found := findViolationsInFile(t, "client/a.go", "package client\n"+c.body)
		if len(found) != c.want {
			t.Errorf("violations with %s = %q, want %d", c.name, found, c.want)
		}
	}
}
