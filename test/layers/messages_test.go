package layers

import (
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strconv"
	"testing"
)

var failureMethodNames = splitWords("Error Errorf Fatal Fatalf")

var (
	placeholderPattern = regexp.MustCompile(`%[-+# 0-9.*\[\]]*[a-zA-Z%]`)
	wordPattern        = regexp.MustCompile(`[a-zA-Z]{2,}`)
)

// checkFailureMessages reports test failures whose message has only values and no words. It allows
// t.Fatal(err) directly under "if err != nil", because an error describes itself.
func (fs *violationList) checkFailureMessages(fset *token.FileSet, f sourceFile) {
	if !f.isTest && !slices.Contains(importPaths(f), "testing") {
		return
	}

	ast.PreorderStack(f.syntaxTree, nil, func(n ast.Node, parents []ast.Node) bool {
		call, ok := n.(*ast.CallExpr)
		if !ok || !isTestFailure(f, call) || call.Ellipsis.IsValid() {
			return true
		}

		if !hasWords(call) && !reportsUnexpectedError(call, parents) {
			fs.add(formatPosition(fset.Position(call.Pos())),
				`the failure message has no words: write "Op(input) = got, want X"`)
		}
		return true
	})
}

// isTestFailure reports whether call is a method call such as t.Errorf. It accepts any receiver,
// because fixtures embed *testing.T, but not a package such as fmt.
func isTestFailure(f sourceFile, call *ast.CallExpr) bool {
	method, ok := call.Fun.(*ast.SelectorExpr)
	if !ok || len(call.Args) == 0 || !slices.Contains(failureMethodNames, method.Sel.Name) {
		return false
	}
	return importPathForName(f, types.ExprString(method.X)) == ""
}

// hasWords reports whether an argument of the call is literal text with at least one word.
func hasWords(call *ast.CallExpr) bool {
	return slices.ContainsFunc(call.Args, func(arg ast.Expr) bool {
		return wordPattern.MatchString(placeholderPattern.ReplaceAllString(literalText(arg), " "))
	})
}

// literalText returns the text of a string literal, or of the literals in a concatenation.
func literalText(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.BinaryExpr:
		return literalText(e.X) + literalText(e.Y)
	case *ast.BasicLit:
		if text, err := strconv.Unquote(e.Value); err == nil {
			return text
		}
	}
	return ""
}

// reportsUnexpectedError reports whether the call's only argument is x, and the condition of the
// innermost if statement is "x != nil".
func reportsUnexpectedError(call *ast.CallExpr, parents []ast.Node) bool {
	for _, parent := range slices.Backward(parents) {
		if s, ok := parent.(*ast.IfStmt); ok {
			return len(call.Args) == 1 && types.ExprString(s.Cond) == types.ExprString(call.Args[0])+" != nil"
		}
	}
	return false
}

func TestFailureMessageNeedsWords(t *testing.T) {
	for statement, want := range map[string]int{
		`t.Errorf("%d, %q", n, s)`:                     1,
		`c.t.Fatalf("%s:\n\t%+v %5.1fs", a, b, c)`:     1,
		`fixture.Error(out)`:                           1,
		`t.Errorf("%v", get("name"))`:                  1,
		`if err != io.EOF { t.Fatal(err) }`:            1,
		`if err != nil || n != 1 { t.Fatal(err) }`:     1,
		`if err != nil { t.Fatal(n, err) }`:            1,
		`if err != nil { t.Fatal(err) }`:               0,
		`t.Errorf("Len() = %d, want %d", n, want)`:     0,
		`t.Error(name + " is missing")`:                0,
		`t.Fatalf(format, args...)`:                    0,
		`_ = fmt.Errorf("%s: %w", name, f.Error(), e)`: 0,
	} {
		found := findViolationsInFile(t, "client/a_test.go",
			"package client\nimport \"fmt\"\nfunc f() { "+statement+" }")
		if len(found) != want {
			t.Errorf("violations in %s = %q, want %d", statement, found, want)
		}
	}
}
