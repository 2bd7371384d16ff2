package main

import (
	"fmt"
	"go/types"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// additionsFile lists the members that no release has yet.
var additionsFile = filepath.Join(releasesDir, "additions")

// memberSet holds the names, fields and methods that the public packages declare.
type memberSet struct {
	names   map[string]bool
	visited map[*types.TypeName]bool
}

func findMembers(public []*types.Package) map[string]bool {
	s := memberSet{map[string]bool{}, map[*types.TypeName]bool{}}
	for _, p := range public {
		for _, name := range p.Scope().Names() {
			s.add(strings.TrimPrefix(p.Path(), modulePrefix), p.Scope().Lookup(name))
		}
	}
	return s.names
}

func (s memberSet) add(owner string, member types.Object) {
	if member.Exported() {
		s.names[owner+"."+member.Name()] = true
		s.walk(owner+"."+member.Name(), member.Type())
	}
}

func (s memberSet) walk(owner string, t types.Type) {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		s.walkNamed(t)
	case *types.Map:
		s.walk(owner, t.Key())
		s.walk(owner, t.Elem())
	case interface{ Elem() types.Type }:
		s.walk(owner, t.Elem())
	case *types.Signature:
		for _, v := range slices.AppendSeq(slices.Collect(t.Params().Variables()), t.Results().Variables()) {
			s.walk(owner, v.Type())
		}
	case *types.Interface:
		for method := range t.Methods() {
			s.add(owner, method)
		}
	case *types.Struct:
		for field := range t.Fields() {
			s.add(owner, field)
			if field.Embedded() {
				s.walk(owner, field.Type())
			}
		}
	}
}

func (s memberSet) walkNamed(t *types.Named) {
	name := t.Obj()
	for argument := range t.TypeArgs().Types() {
		s.walk(name.Name(), argument)
	}
	if name.Pkg() == nil || s.visited[name] {
		return
	}
	s.visited[name] = true

	if !isPublic(name.Pkg().Path()) {
		return
	}

	owner := strings.TrimPrefix(name.Pkg().Path(), modulePrefix) + "." + name.Name()
	s.walk(owner, t.Origin().Underlying())
	for method := range t.Origin().Methods() {
		s.add(owner, method)
	}
}

// checkAdditions compares the unreleased members with additionsFile, or writes them to it.
func checkAdditions(unreleased map[string]bool, accepts bool) error {
	if accepts {
		var text strings.Builder
		for _, name := range slices.Sorted(maps.Keys(unreleased)) {
			text.WriteString(name + "\n")
		}
		return os.WriteFile(additionsFile, []byte(text.String()), 0o644)
	}

	listed, err := os.ReadFile(additionsFile)
	if err != nil {
		return err
	}
	for name := range strings.FieldsSeq(string(listed)) {
		delete(unreleased, name)
	}

	if len(unreleased) > 0 {
		return fmt.Errorf("the public packages have these new members, and the next release must keep them:\n%s\n"+
			"Hide them, or run bin/apicheck -accept and commit %s",
			strings.Join(slices.Sorted(maps.Keys(unreleased)), "\n"), additionsFile)
	}
	return nil
}
