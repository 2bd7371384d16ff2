package console

import (
	"strings"
	"testing"
)

func TestDiffLinesShowsChanges(t *testing.T) {
	long := strings.Repeat("x", 3000)
	for _, tt := range []struct{ before, after, want string }{
		{"abc", "abc", ""},
		{"a", "aa", " a+a"},
		{"abcd", "xbde", "-a+x b-c d+e"},
		{long + "a" + long, long + long, " … x x x x-a x x x x …"},
		{"a" + long, long + "b", "-a" + strings.Repeat("-x", 3000) + strings.Repeat("+x", 3000) + "+b"},
	} {
		var got strings.Builder
		for _, line := range diffLines(strings.Split(tt.before, ""), strings.Split(tt.after, "")) {
			got.WriteString(line.Mark + line.Text)
		}
		if got.String() != tt.want {
			t.Errorf("diffLines(%.20q, %.20q) = %.40q, want %.40q", tt.before, tt.after, got.String(), tt.want)
		}
	}
}
