package avro

import (
	"cmp"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/multiraftd/multiraftd/registry/formats/bounded"
)

const (
	shownBranchesMax      = 10
	stepsPerAttempt       = 8
	discardedBytesPerStep = 4
)

// jsonForms is a set of JSON types.
type jsonForms uint8

const (
	nullForm jsonForms = 1 << iota
	booleanForm
	numberForm
	stringForm
	arrayForm
	objectForm
)

func formOf(v *bounded.Value) jsonForms {
	switch {
	case v.IsNull():
		return nullForm
	case v.IsBool():
		return booleanForm
	case v.IsNumber():
		return numberForm
	case v.IsString():
		return stringForm
	case v.IsArray():
		return arrayForm
	}

	return objectForm
}

// forms returns the JSON types that the values of a union's branch can have.
func (n *node) forms() jsonForms {
	switch {
	case n.kind == "null":
		return nullForm
	case n.kind == "boolean":
		return booleanForm
	case n.kind == "array":
		return arrayForm
	case n.kind == "map" || n.kind == "record":
		return objectForm
	case n.kind == "float" || n.kind == "double" || n.timeType() != nil || n.isDecimal():
		return numberForm | stringForm
	case n.kind == "int" || n.kind == "long":
		return numberForm
	}

	return stringForm
}

// tag returns the key that selects a branch in Avro's JSON encoding, as in {"long": 1}.
func (n *node) tag() string {
	if n.name.short == "" {
		return n.kind
	}

	return n.name.relativeTo("")
}

func (n *node) indexBranches() {
	n.branchesByTag = map[string]int{}

	var seen jsonForms
	for i, branch := range n.branches {
		n.branchesByTag[branch.tag()] = i
		n.sharedForms |= seen & branch.forms()
		seen |= branch.forms()
	}

	// A branch with a tag is an object too.
	if n.sharedForms != 0 {
		n.sharedForms |= objectForm
	}
}

// needsTag reports whether a value of the branch can look like a value of another branch.
func (n *node) needsTag(branch *node) bool { return n.sharedForms&branch.forms() != 0 }

// numberRank orders the plain number types from the most exact. It is -1 for any other type.
func (n *node) numberRank() int {
	if n.timeType() != nil {
		return -1
	}

	return slices.Index([]string{"int", "long", "double", "float"}, n.kind)
}

// branchFit is the result of encoding a value with one branch.
type branchFit struct {
	branch  *node
	data    []byte
	isLoose bool
}

// encodeUnion accepts a value with or without a tag. An object that can be read both ways has a
// tag only if DecodeTyped writes one for that branch.
func (e *encoder) encodeUnion(union *node, v *bounded.Value) error {
	var index int
	var hasTag bool
	if v.IsObject() && len(v.Items) == 1 {
		index, hasTag = union.branchesByTag[v.Items[0].Key]
	}
	if !hasTag {
		return e.encodeUntagged(union, v)
	}

	first := func() error { return e.encodeUntagged(union, v) }
	second := func() error { return bounded.AtKey(v.Items[0].Key, e.encodeBranch(union, index, v.Items[0])) }
	if union.needsTag(union.branches[index]) {
		first, second = second, first
	}

	size, looseValues := len(e.data), e.looseValues
	err := first()
	firstMisfit, ok := asMismatch(err)
	if !ok {
		return err
	}

	e.rewind(size, looseValues)
	err = second()
	if misfit, ok := asMismatch(err); ok && misfit.Depth() <= firstMisfit.Depth() {
		return firstMisfit
	}

	return err
}

// asMismatch reports whether err rules out a branch, so that another one may be tried.
func asMismatch(err error) (*bounded.Misfit, bool) {
	misfit, ok := errors.AsType[*bounded.Misfit](err)
	return misfit, ok && !misfit.IsAmbiguous
}

// rewind discards the output of an attempt. It counts steps for that output, and for the error.
func (e *encoder) rewind(size, looseValues int) {
	e.steps += stepsPerAttempt + (len(e.data)-size)/discardedBytesPerStep
	e.data, e.looseValues = e.data[:size], looseValues
}

func (e *encoder) encodeBranch(union *node, index int, v *bounded.Value) error {
	e.writeLong(int64(index))
	return e.encode(union.branches[index], v)
}

func (e *encoder) encodeUntagged(union *node, v *bounded.Value) error {
	var candidates []int
	for i, branch := range union.branches {
		if branch.forms()&formOf(v) != 0 {
			candidates = append(candidates, i)
		}
	}

	switch len(candidates) {
	case 0:
		return v.Want(cmp.Or(describeBranches(union.branches), "no value"))
	case 1:
		return e.encodeBranch(union, candidates[0], v)
	}

	fits, err := e.tryBranches(union, candidates, v)
	if err != nil {
		return err
	}

	tag := fits[0].branch.tag()
	fits = slices.DeleteFunc(fits, func(f branchFit) bool { return roundsInteger(union, f.branch, v) })
	if len(fits) == 0 {
		return bounded.Misfitf(`the integer would be rounded; name the branch, as in {%q: VALUE}`, tag)
	}

	fit, err := chooseFit(fits)
	e.data = append(e.data, fit.data...)
	if fit.isLoose {
		e.looseValues++
	}

	return err
}

// tryBranches returns at least one fit. Its error is for the branch that matches the most levels.
func (e *encoder) tryBranches(union *node, candidates []int, v *bounded.Value) (fits []branchFit, _ error) {
	var closest *bounded.Misfit
	size, looseValues := len(e.data), e.looseValues
	for _, index := range candidates {
		err := e.encodeBranch(union, index, v)
		misfit, isMismatch := asMismatch(err)
		switch {
		case err == nil:
			fit := branchFit{union.branches[index], slices.Clone(e.data[size:]), e.looseValues > looseValues}
			fits = append(fits, fit)
		case !isMismatch:
			return nil, err
		case closest == nil || misfit.Depth() > closest.Depth():
			closest = misfit
		}

		e.rewind(size, looseValues)
	}

	switch {
	case len(fits) > 0:
		return fits, nil
	case closest.Depth() == 0:
		return nil, v.Want(describeBranches(union.branches))
	}

	return nil, closest
}

// chooseFit prefers a branch for which the value is spelled as the decoder spells it. It does not
// guess between branches that give the value different meanings.
func chooseFit(fits []branchFit) (branchFit, error) {
	isLoose := func(f branchFit) bool { return f.isLoose }
	if exact := slices.DeleteFunc(slices.Clone(fits), isLoose); len(exact) > 0 {
		fits = exact
	}

	best := slices.MinFunc(fits, func(a, b branchFit) int { return a.branch.numberRank() - b.branch.numberRank() })
	if len(fits) == 1 || best.branch.numberRank() >= 0 {
		return best, nil
	}

	return branchFit{}, bounded.Ambiguousf(`the value fits both %s and %s; name the branch, as in {%q: VALUE}`,
		fits[0].branch, fits[1].branch, fits[1].branch.tag())
}

// roundsInteger reports whether an integer that is too large for its own branch would lose digits.
func roundsInteger(union, branch *node, v *bounded.Value) bool {
	bits := map[string]int{"float": 32, "double": 64}[branch.kind]
	hasInteger := slices.ContainsFunc(union.branches, func(n *node) bool { return n.kind == "int" || n.kind == "long" })
	if bits == 0 || !hasInteger || !v.IsNumber() || strings.ContainsAny(v.Raw, ".eE") {
		return false
	}

	rounded, err := strconv.ParseFloat(v.Raw, bits)
	return err != nil || strconv.FormatFloat(rounded, 'f', -1, bits) != v.Raw
}

func describeBranches(branches []*node) string {
	var names []string
	for _, branch := range branches[:min(len(branches), shownBranchesMax)] {
		names = append(names, cmp.Or(branch.logicalType, branch.String()))
	}
	if len(branches) > shownBranchesMax {
		names = append(names, "another branch")
	}

	return bounded.Printable(strings.Join(names, " or "))
}
