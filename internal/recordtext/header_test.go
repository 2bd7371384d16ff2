package recordtext

import "testing"

// An accepted header has a name, and its printed form gives the same header.
func FuzzParse(f *testing.F) {
	for _, text := range []string{"a=1", " url : http://x?a=b\r", "a:", "=1", `{"a":1}`, ""} {
		f.Add(text)
	}

	f.Fuzz(func(t *testing.T, text string) {
		name, value, ok := ParseHeader(text)
		if againName, againValue, _ := ParseHeader(name + "=" + value); ok &&
			(name == "" || againName != name || againValue != value) {
			t.Errorf("Parse(%q) = %q, %q, which reparses as %q, %q", text, name, value, againName, againValue)
		}
	})
}
