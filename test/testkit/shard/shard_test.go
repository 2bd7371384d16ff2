package shard

import "testing"

func TestSelect(t *testing.T) {
	for s, want := range map[Shard]string{
		{}: "abcde", {1, 1}: "abcde", {1, 2}: "ace", {2, 2}: "bd", {0, 2}: "", {3, 2}: "", {6, 9}: "", {1, 0}: "",
	} {
		if got, err := Select(s, []byte("abcde")); string(got) != want || (err != nil) != (want == "") {
			t.Errorf("Select(%v) = %q, %v, want %q, or an error if that is empty", s, got, err, want)
		}
	}
}
