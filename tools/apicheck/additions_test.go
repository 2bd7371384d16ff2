package main

import (
	"go/types"
	"maps"
	"slices"
	"strings"
	"testing"
)

func TestFindMembersFollowsOnlyWhatProgramsReach(t *testing.T) {
	p := compileAlias(t, `
		type T struct { embedded; Items map[string][]*Item; hidden Hidden }
		func (T) Open() func() Result { return nil }
		type embedded struct{ Promoted int }
		type Item struct{ Next *Item }
		type Result interface{ Close() }
		type Hidden struct{ Field int }`)

	got := strings.Join(slices.Sorted(maps.Keys(findMembers([]*types.Package{p}))), " ")
	const want = "inner.Item.Next inner.Result.Close inner.T.Items inner.T.Open inner.embedded.Promoted public.Alias"
	if got != want {
		t.Errorf("findMembers() = %s, want %s", got, want)
	}
}
