package main

import (
	"errors"
	"flag"
	"fmt"
	"go/types"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
)

const releasesDir = "test/compat/programs/testdata/api"

func main() {
	recordDir := flag.String("record", "", "write the current API to this directory instead of checking it")
	accepts := flag.Bool("accept", false, "list the current additions to the API in "+additionsFile)
	flag.Parse()

	if err := run(*recordDir, *accepts); err != nil {
		fmt.Fprintln(os.Stderr, "apicheck:", err)
		os.Exit(1)
	}
}

func run(recordDir string, accepts bool) error {
	public, err := loadPublicPackages()
	if err != nil {
		return err
	}

	if recordDir != "" {
		return writeRelease(recordDir, public)
	}
	return checkReleases(public, accepts)
}

func loadPublicPackages() ([]*packages.Package, error) {
	loaded, err := packages.Load(&packages.Config{Mode: packages.NeedName | packages.NeedTypes}, publicPatterns...)
	if err != nil {
		return nil, fmt.Errorf("loading the public packages: %w", err)
	}
	if packages.PrintErrors(loaded) > 0 {
		return nil, errors.New("the public packages do not compile")
	}

	return slices.DeleteFunc(loaded, func(p *packages.Package) bool { return !isPublic(p.PkgPath) }), nil
}

func checkReleases(public []*packages.Package, accepts bool) error {
	allowedText, err := os.ReadFile(filepath.Join(releasesDir, "allowed"))
	if err != nil {
		return err
	}
	allowed := strings.FieldsFunc(string(allowedText), func(r rune) bool { return r == '\n' })

	entries, err := os.ReadDir(releasesDir)
	if err != nil {
		return err
	}

	current := map[string]*types.Package{}
	for _, p := range public {
		current[p.PkgPath] = p.Types
	}

	unreleased := findMembers(slices.Collect(maps.Values(current)))

	var all []error
	for _, release := range entries {
		if !release.IsDir() {
			continue
		}

		released, err := readRelease(filepath.Join(releasesDir, release.Name()))
		if err != nil {
			return err
		}

		for name := range findMembers(released) { // the order does not matter
			delete(unreleased, name)
		}

		changes := findBreakingChanges(released, current, scopeOfRelease(release.Name()))
		changes = slices.DeleteFunc(changes, func(change string) bool {
			return slices.ContainsFunc(allowed, func(prefix string) bool { return strings.HasPrefix(change, prefix) })
		})
		if len(changes) > 0 {
			all = append(all, fmt.Errorf("these changes break programs written against %s:\n%s",
				release.Name(), strings.Join(changes, "\n")))
		}
	}

	return errors.Join(append(all, checkAdditions(unreleased, accepts))...)
}

// findBreakingChanges compares the public packages of a release with the current ones, which are
// indexed by import path. It returns one line per change, sorted.
func findBreakingChanges(released []*types.Package, current map[string]*types.Package, isInAPI scope) []string {
	c := newComparison(isInAPI)
	for _, before := range released {
		after := current[before.Path()]
		if after == nil {
			c.report(before.Path(), "removed")
			continue
		}

		for _, change := range apidiff.Changes(before, after).Changes {
			if !change.Compatible {
				c.report(before.Path(), change.Message)
			}
		}
		c.comparePackages(before, after)
	}

	slices.Sort(c.changes)
	return slices.Compact(c.changes)
}
