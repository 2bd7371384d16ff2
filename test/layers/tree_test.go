package layers

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"slices"
	"strings"
)

// sourceTree holds the parsed source of the project.
type sourceTree struct {
	fset          *token.FileSet
	topLevelNames []string     // names in the project's root directory
	files         []sourceFile // the module's Go files, sorted by path
}

// sourceFile is one parsed Go file.
type sourceFile struct {
	path       string // slash-separated, relative to the project root
	dir        string
	lines      []string
	generated  bool
	isTest     bool
	syntaxTree *ast.File
}

// loadTree parses all Go files of the module at the root of fsys. It skips nested modules, testdata
// and hidden directories.
func loadTree(fsys fs.FS) (*sourceTree, error) {
	t := &sourceTree{fset: token.NewFileSet()}
	err := fs.WalkDir(fsys, ".", func(at string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if at != "." && path.Dir(at) == "." {
			t.topLevelNames = append(t.topLevelNames, at)
		}
		if d.IsDir() {
			return skipNonPackageDir(fsys, at)
		}
		if path.Ext(at) != ".go" {
			return nil
		}

		f, err := t.parse(fsys, at)
		t.files = append(t.files, f)
		return err
	})
	return t, err
}

// skipNonPackageDir returns fs.SkipDir for a directory that holds none of the module's packages.
func skipNonPackageDir(fsys fs.FS, dir string) error {
	name := path.Base(dir)
	if dir == "." {
		return nil
	}
	if name == "testdata" || name == "vendor" || strings.HasPrefix(name, ".") || strings.HasPrefix(name, "_") {
		return fs.SkipDir
	}
	if _, err := fs.Stat(fsys, path.Join(dir, "go.mod")); err == nil {
		return fs.SkipDir
	}
	return nil
}

func (t *sourceTree) parse(fsys fs.FS, filePath string) (sourceFile, error) {
	source, err := fs.ReadFile(fsys, filePath)
	if err != nil {
		return sourceFile{}, err
	}

	syntax, err := parser.ParseFile(t.fset, filePath, source, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return sourceFile{}, fmt.Errorf("parsing: %w", err)
	}

	return sourceFile{
		path: filePath, dir: path.Dir(filePath), syntaxTree: syntax,
		lines:     strings.Split(string(source), "\n"),
		generated: ast.IsGenerated(syntax),
		isTest:    strings.HasSuffix(filePath, "_test.go"),
	}, nil
}

// packages groups the files by directory, sorted by directory name.
func (t *sourceTree) packages() [][]sourceFile {
	files := slices.Clone(t.files)
	slices.SortStableFunc(files, func(a, b sourceFile) int { return strings.Compare(a.dir, b.dir) })
	var all [][]sourceFile
	for len(files) > 0 {
		n := 0
		for n < len(files) && files[n].dir == files[0].dir {
			n++
		}
		all = append(all, files[:n])
		files = files[n:]
	}
	return all
}

// splitWords splits a space-separated list, such as the lists of packages in prohibitions.
func splitWords(s string) []string { return strings.Fields(s) }

// matchesAny reports whether p equals one of the patterns, or is below a pattern of the form
// "x/...".
func matchesAny(p string, patterns []string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		below, tree := strings.CutSuffix(pattern, "/...")
		return p == below || tree && strings.HasPrefix(p, below+"/")
	})
}

// matches reports whether one of the patterns matches the file's directory or its path.
func (f sourceFile) matches(patterns []string) bool {
	return matchesAny(f.dir, patterns) || slices.ContainsFunc(patterns, func(pattern string) bool {
		matched, err := path.Match(pattern, f.path)
		return err == nil && matched
	})
}
