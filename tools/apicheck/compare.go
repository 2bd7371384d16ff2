package main

import (
	"fmt"
	"go/types"
	"strings"
)

// comparison walks the types of a release and the current types side by side. Two named types of
// this module correspond if a program reaches them in the same way, so a type may move to another
// package.
type comparison struct {
	isInAPI    scope
	successors map[string]string // the current name of each released type that was compared
	changes    []string
}

func newComparison(isInAPI scope) *comparison {
	return &comparison{isInAPI: isInAPI, successors: map[string]string{}}
}

func (c *comparison) report(subject, change string) {
	c.changes = append(c.changes, strings.ReplaceAll(subject+": "+change, modulePrefix, ""))
}

// comparePackages leaves removed declarations to apidiff.
func (c *comparison) comparePackages(before, after *types.Package) {
	for _, name := range before.Scope().Names() {
		if current := after.Scope().Lookup(name); current != nil && current.Exported() {
			c.compareTypes(before.Path()+"."+name, before.Scope().Lookup(name).Type(), current.Type())
		}
	}
}

func (c *comparison) compareTypes(subject string, before, after types.Type) {
	if !c.correspond(subject, before, after) {
		c.report(subject, fmt.Sprintf("changed from %s to %s", before, after))
	}
}

// correspond reports whether two types have the same form. It also compares the members of every
// struct, interface and named type inside them.
func (c *comparison) correspond(subject string, before, after types.Type) bool {
	after = types.Unalias(after)
	switch b := types.Unalias(before).(type) {
	case *types.Basic:
		return types.Identical(b, after)
	case *types.TypeParam:
		a, ok := after.(*types.TypeParam)
		return ok && b.Index() == a.Index()
	case *types.Pointer:
		a, ok := after.(*types.Pointer)
		return ok && c.correspond(subject, b.Elem(), a.Elem())
	case *types.Slice:
		a, ok := after.(*types.Slice)
		return ok && c.correspond(subject, b.Elem(), a.Elem())
	case *types.Array:
		a, ok := after.(*types.Array)
		return ok && c.correspond(subject, b.Elem(), a.Elem()) && b.Len() == a.Len()
	case *types.Chan:
		a, ok := after.(*types.Chan)
		return ok && c.correspond(subject, b.Elem(), a.Elem()) && b.Dir() == a.Dir()
	case *types.Map:
		a, ok := after.(*types.Map)
		return ok && c.correspond(subject, b.Key(), a.Key()) && c.correspond(subject, b.Elem(), a.Elem())
	case *types.Signature:
		a, ok := after.(*types.Signature)
		return ok && b.Variadic() == a.Variadic() && c.tuplesCorrespond(subject, b.Params(), a.Params()) &&
			c.tuplesCorrespond(subject, b.Results(), a.Results())
	case *types.Named:
		a, ok := after.(*types.Named)
		return ok && c.namedCorrespond(subject, b, a)
	case *types.Struct:
		a, ok := after.(*types.Struct)
		if ok {
			c.compareFields(subject, b, a)
		}
		return ok
	case *types.Interface:
		a, ok := after.(*types.Interface)
		if ok {
			c.compareInterfaces(subject, b, a)
		}
		return ok
	}
	return false
}

func (c *comparison) tuplesCorrespond(subject string, before, after *types.Tuple) bool {
	ok := before.Len() == after.Len()
	for i := 0; ok && i < before.Len(); i++ {
		ok = c.correspond(subject, before.At(i).Type(), after.At(i).Type())
	}
	return ok
}

func (c *comparison) namedCorrespond(subject string, before, after *types.Named) bool {
	ok := before.TypeArgs().Len() == after.TypeArgs().Len()
	for i := 0; ok && i < before.TypeArgs().Len(); i++ {
		ok = c.correspond(subject, before.TypeArgs().At(i), after.TypeArgs().At(i))
	}

	name, currentName := qualifiedName(before), qualifiedName(after)
	if !ok || !isInModule(name) {
		return ok && name == currentName
	}

	// A program may assign between two uses of a type, so all uses must have the same successor.
	if successor, isCompared := c.successors[name]; isCompared {
		return successor == currentName
	}
	c.successors[name] = currentName
	if !c.isInAPI(before.Obj().Pkg().Path()) {
		return true
	}

	before, after = before.Origin(), after.Origin()
	c.compareTypes(name, before.Underlying(), after.Underlying())
	c.compareMethods(name, before, after)
	c.compareMethods(name, types.NewPointer(before), types.NewPointer(after))
	return true
}

func qualifiedName(t *types.Named) string {
	if t.Obj().Pkg() == nil {
		return t.Obj().Name()
	}
	return t.Obj().Pkg().Path() + "." + t.Obj().Name()
}

func (c *comparison) compareMethods(subject string, before, after types.Type) {
	current := types.NewMethodSet(after)
	for method := range types.NewMethodSet(before).Methods() {
		if !method.Obj().Exported() {
			continue
		}

		name := method.Obj().Name()
		if successor := current.Lookup(nil, name); successor != nil {
			c.compareTypes(subject+"."+name, method.Type(), successor.Type())
		} else {
			c.report(subject+"."+name, "removed")
		}
	}
}

func (c *comparison) compareInterfaces(subject string, before, after *types.Interface) {
	c.compareMethods(subject, before, after)

	released := map[string]bool{}
	for method := range before.Methods() {
		if !method.Exported() {
			return // Programs cannot implement this interface, so it may grow.
		}
		released[method.Name()] = true
	}

	for method := range after.Methods() {
		if !released[method.Name()] {
			c.report(subject+"."+method.Name(), "added to an interface")
		}
	}
}

func (c *comparison) compareFields(subject string, before, after *types.Struct) {
	if types.Comparable(before) && !types.Comparable(after) {
		c.report(subject, "no longer comparable")
	}

	for _, name := range exportedFieldNames(before, map[*types.Struct]bool{}) {
		field, depth := lookUpField(before, name)
		successor, currentDepth := lookUpField(after, name)
		switch {
		case field == nil: // The name was ambiguous, so no program uses it.
		case successor == nil:
			c.report(subject+"."+name, "removed")
		case depth == 1 && currentDepth > 1:
			c.report(subject+"."+name, "moved to an embedded struct, where a literal cannot set it")
		default:
			c.compareTypes(subject+"."+name, field.Type(), successor.Type())
		}
	}
}

// lookUpField returns the field that a selector would choose, or nil. A direct field has depth 1.
func lookUpField(s *types.Struct, name string) (field *types.Var, depth int) {
	member, path, _ := types.LookupFieldOrMethod(s, true, nil, name)
	field, _ = member.(*types.Var)
	return field, len(path)
}

// exportedFieldNames includes the fields of embedded structs.
func exportedFieldNames(s *types.Struct, visited map[*types.Struct]bool) (names []string) {
	visited[s] = true
	for field := range s.Fields() {
		if field.Exported() {
			names = append(names, field.Name())
		}

		t := field.Type().Underlying()
		if pointer, ok := t.(*types.Pointer); ok {
			t = pointer.Elem().Underlying()
		}
		if inner, ok := t.(*types.Struct); ok && field.Embedded() && !visited[inner] {
			names = append(names, exportedFieldNames(inner, visited)...)
		}
	}
	return names
}
