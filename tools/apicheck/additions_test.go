package main

import (
	"go/types"
	"maps"
	"slices"
	"strings"
	"testing"
)

func TestFindMembersListsOnlyPublicOnes(t *testing.T) {
	p := compile(t, "package inner; type T struct{ Field int }; func (T) Method() {}", `package client
		import "inner"
		type Alias = inner.T
		type T struct { embedded; Items map[string][]*item; hidden hidden; Inner inner.T }
		func (T) Open() func() result { return nil }
		type embedded struct{ Promoted int }
		type item struct{ Next *item }
		type result interface{ Close() }
		type hidden struct{ Field int }`)

	got := strings.Join(slices.Sorted(maps.Keys(findMembers([]*types.Package{p}))), " ")
	const want = "client.Alias client.T client.T.Inner client.T.Items client.T.Open client.embedded.Promoted " +
		"client.item.Next client.result.Close"
	if got != want {
		t.Errorf("findMembers() = %s, want %s", got, want)
	}
}
