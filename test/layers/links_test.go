package layers

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

var (
	fencedCode     = regexp.MustCompile("(?ms)^ *```.*?^ *```")
	inlineCode     = regexp.MustCompile("`[^`\n]*`")
	markdownLink   = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	headingPattern = regexp.MustCompile(`(?m)^#+ (.+)$`)
	nonAnchorChars = regexp.MustCompile(`[^\pL\pN_ -]`)
	docPathPattern = regexp.MustCompile(`\bdocs/[\w/-]+\.md(#[\w-]+)?`)
)

// headingAnchors returns the anchors that GitHub generates for the headings of a page.
func headingAnchors(page []byte) []string {
	var all []string
	seen := map[string]int{}
	for _, match := range headingPattern.FindAllSubmatch(fencedCode.ReplaceAll(page, nil), -1) {
		base := strings.ReplaceAll(nonAnchorChars.ReplaceAllString(strings.ToLower(string(match[1])), ""), " ", "-")
		anchor := base
		if n := seen[base]; n > 0 {
			anchor = fmt.Sprint(base, "-", n)
		}
		seen[base]++
		all = append(all, anchor)
	}
	return all
}

// linkTargets returns a file's links as paths from the project root. In a file that is not
// Markdown, every docs/*.md path counts as a link.
func linkTargets(name string, text []byte) []string {
	if path.Ext(name) != ".md" {
		return docPathPattern.FindAllString(string(text), -1)
	}

	var targets []string
	prose := inlineCode.ReplaceAll(fencedCode.ReplaceAll(text, nil), nil)
	for _, match := range markdownLink.FindAllSubmatch(prose, -1) {
		switch link := string(match[1]); {
		case strings.Contains(link, "://"):
		case strings.HasPrefix(link, "#"):
			targets = append(targets, name+link)
		default:
			targets = append(targets, path.Join(path.Dir(name), link))
		}
	}

	return targets
}

func linkResolves(root fs.FS, target string) bool {
	name, anchor, hasAnchor := strings.Cut(target, "#")
	if !hasAnchor {
		_, err := fs.Stat(root, name)
		return err == nil
	}
	page, err := fs.ReadFile(root, name)
	return err == nil && slices.Contains(headingAnchors(page), anchor)
}

// brokenLinks returns "file: target" for every link to a missing file or anchor.
func brokenLinks(t *testing.T, root fs.FS) []string {
	t.Helper()
	var broken []string
	err := fs.WalkDir(root, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && slices.Contains(splitWords(".git bin dist"), name):
			return fs.SkipDir
		case !slices.Contains(splitWords(".md .go .proto .yaml .json .service .html"), path.Ext(name)) || entry.IsDir():
			return nil
		}

		text, err := fs.ReadFile(root, name)
		for _, target := range linkTargets(name, text) {
			if !linkResolves(root, target) {
				broken = append(broken, name+": "+target)
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return broken
}

func TestLinksResolve(t *testing.T) {
	for _, link := range brokenLinks(t, os.DirFS("../..")) {
		t.Errorf("broken link in %s", link)
	}
}

func TestBrokenLinksAreFound(t *testing.T) {
	// The path is split in two, so that TestLinksResolve does not report it as a broken link.
	const gone = "docs" + "/internals/gone.md"
	got := brokenLinks(t, fstest.MapFS{
		"a.md": {
			Data: []byte("# A\n[1](#a) [2](#b) [3](sub/b.md#the-x-flag-1) [4](sub/b.md#comment) [5](c.md) " +
				"`[6](d.md)` [7](https://example.org)"),
		},
		"sub/b.md": {Data: []byte("## The `x` flag\n## The `x` flag\n```sh\n# comment\n```\n[8](../a.md)")},
		"main.go":  {Data: []byte("// See " + gone)},
	})

	want := []string{"a.md: a.md#b", "a.md: sub/b.md#comment", "a.md: c.md", "main.go: " + gone}
	if !slices.Equal(got, want) {
		t.Errorf("brokenLinks() = %q, want %q", got, want)
	}
}

func TestIndexesListEveryPage(t *testing.T) {
	root := os.DirFS("../..")
	for index, pattern := range map[string]string{
		"docs/README.md":  "docs/*.md",
		"CONTRIBUTING.md": "docs/internals/*.md",
	} {
		text, err := fs.ReadFile(root, index)
		if err != nil {
			t.Fatal(err)
		}

		pages, err := fs.Glob(root, pattern)
		if err != nil {
			t.Fatal(err)
		}

		listed := linkTargets(index, text)
		for _, page := range pages {
			if page != index && !slices.Contains(listed, page) {
				t.Errorf("%s does not link to %s", index, page)
			}
		}
	}
}
