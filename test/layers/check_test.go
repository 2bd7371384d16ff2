package layers

import (
	"fmt"
	"go/ast"
	"go/token"
	"path"
	"slices"
	"strconv"
)

// findStructureViolations applies all rules to a source tree and returns one message per violation.
func findStructureViolations(t *sourceTree) []string {
	var found violationList
	for _, name := range t.topLevelNames {
		if !slices.Contains(allowedRootEntries, name) {
			found.add(name, "is not allowed at the top level: move it into a directory, "+
				"or add it to allowedRootEntries with a reason")
		}
	}

	for _, files := range t.packages() {
		found.checkPackage(files)
	}

	for _, f := range t.files {
		found.checkFileLength(f)
		found.checkLineLengths(t.fset, f)
		found.checkImports(f)
		found.checkDeterminism(t.fset, f)
		found.checkDocComments(t.fset, f)
		found.checkFailureMessages(t.fset, f)
	}

	return found
}

type violationList []string

func (fs *violationList) add(where, format string, args ...any) {
	*fs = append(*fs, where+": "+fmt.Sprintf(format, args...))
}

// checkPackage checks a package's name and its doc.go.
func (fs *violationList) checkPackage(files []sourceFile) {
	dir := files[0].dir
	if slices.Contains(bannedPackageNames, path.Base(dir)) {
		fs.add(dir, "the name is too generic: name the package after what it does")
	}
	if !slices.ContainsFunc(files, func(f sourceFile) bool { return !f.generated }) {
		return
	}

	doc := slices.IndexFunc(files, func(f sourceFile) bool { return path.Base(f.path) == "doc.go" })
	if doc < 0 || files[doc].syntaxTree.Doc == nil {
		fs.add(dir, "has no doc.go with a package comment")
	}
}

func (fs *violationList) checkDependencies(f sourceFile, imported string) {
	for _, rule := range dependencyRules {
		exempt := f.isTest && !rule.appliesToTests
		if !exempt && matchesAny(imported, splitWords(rule.restrictedImports)) &&
			!f.matches(splitWords(rule.allowedImporters)) {
			fs.add(f.path, "imports %s, which belongs in %s: %s", imported, rule.allowedImporters, rule.reason)
		}
	}
}

func (fs *violationList) checkDeterminism(fset *token.FileSet, f sourceFile) {
	if f.isTest {
		fs.checkBannedUses(fset, f, callsBannedInTests, "wait for the event instead, or use testkit.Eventually")
		return
	}

	for _, p := range determinismRules {
		if !f.matches(splitWords(p.appliesToPaths)) || f.matches(splitWords(p.exemptFiles)) {
			continue
		}

		for _, imported := range importPaths(f) {
			if matchesAny(imported, splitWords(p.bannedImports)) {
				fs.add(f.path, "imports %s: %s", imported, p.reason)
			}
		}

		fs.checkBannedUses(fset, f, splitWords(p.bannedCalls), p.reason)
		ast.Inspect(f.syntaxTree, func(n ast.Node) bool {
			if g, ok := n.(*ast.GoStmt); ok {
				fs.add(formatPosition(fset.Position(g.Pos())), "go statement: %s", p.reason)
			}
			return true
		})
	}
}

// checkBannedUses reports references to banned standard library names such as time.Now, whether
// they are called or passed as values.
func (fs *violationList) checkBannedUses(fset *token.FileSet, f sourceFile, banned []string, reason string) {
	ast.Inspect(f.syntaxTree, func(n ast.Node) bool {
		sel, ok := n.(*ast.SelectorExpr)
		if !ok {
			return true
		}

		pkg, ok := sel.X.(*ast.Ident)
		if ok && slices.Contains(banned, importPathForName(f, pkg.Name)+"."+sel.Sel.Name) {
			fs.add(formatPosition(fset.Position(sel.Pos())), "uses %s.%s: %s", pkg.Name, sel.Sel.Name, reason)
		}
		return true
	})
}

// checkDocComments requires a doc comment on each exported package-level name. In a grouped
// declaration, the group's comment or a trailing comment is enough.
func (fs *violationList) checkDocComments(fset *token.FileSet, f sourceFile) {
	if f.generated || f.isTest {
		return
	}

	for _, d := range f.syntaxTree.Decls {
		switch d := d.(type) {
		case *ast.FuncDecl:
			if d.Recv == nil && d.Doc == nil && d.Name.IsExported() {
				fs.add(formatPosition(fset.Position(d.Pos())), "%s has no doc comment", d.Name.Name)
			}
		case *ast.GenDecl:
			for _, spec := range d.Specs {
				fs.checkSpecDocComment(fset, d, spec)
			}
		}
	}
}

func (fs *violationList) checkSpecDocComment(fset *token.FileSet, d *ast.GenDecl, spec ast.Spec) {
	var names []*ast.Ident
	var comment bool
	switch s := spec.(type) {
	case *ast.TypeSpec:
		names = []*ast.Ident{s.Name}
		comment = s.Doc != nil || s.Comment != nil
	case *ast.ValueSpec:
		names = s.Names
		comment = s.Doc != nil || s.Comment != nil
	}

	for _, name := range names {
		if name.IsExported() && !comment && d.Doc == nil {
			fs.add(formatPosition(fset.Position(name.Pos())), "%s has no doc comment", name.Name)
		}
	}
}

func importPaths(f sourceFile) []string {
	var paths []string
	for _, spec := range f.syntaxTree.Imports {
		p, err := strconv.Unquote(spec.Path.Value)
		if err != nil {
			p = spec.Path.Value // Unquote cannot fail on parsed source; fall back to the raw text.
		}
		paths = append(paths, p)
	}
	return paths
}

// importPathForName returns the path of the package that f imports as name, or "" if there is none.
func importPathForName(f sourceFile, name string) string {
	paths := importPaths(f)
	for i, spec := range f.syntaxTree.Imports {
		if spec.Name != nil && spec.Name.Name == name || spec.Name == nil && path.Base(paths[i]) == name {
			return paths[i]
		}
	}
	return ""
}

func formatPosition(p token.Position) string { return fmt.Sprintf("%s:%d", p.Filename, p.Line) }
