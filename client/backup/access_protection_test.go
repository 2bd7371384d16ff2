package backup

import (
	"reflect"
	"testing"
)

func TestLaterPointAddsOnlyProtection(t *testing.T) {
	on := func(principal string, deny bool) Rule {
		return Rule{Principal: principal, Operation: "read", Kind: "topic", Name: "t", Deny: deny}
	}
	earlier := &Access{Users: []User{{Name: "ada"}}, Rules: []Rule{on("User:*", false), on("Group:temps", true)}}
	later := &Access{
		Authorization: true,
		Users:         []User{{Name: "ada", Groups: []string{"temps"}}},
		Rules:         []Rule{on("User:bob", false), on("User:eve", true), on("Group:temps", true)},
	}

	want := &Access{
		Authorization: true,
		Users:         []User{{Name: "ada"}},
		Rules:         []Rule{on("User:*", false), on("Group:temps", true), on("User:eve", true), on("User:ada", true)},
	}
	if got := earlier.withLaterProtection(later); !reflect.DeepEqual(got, want) {
		t.Errorf("withLaterProtection() = %+v, want %+v", got, want)
	}
}
