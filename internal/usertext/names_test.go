package usertext

import (
	"strings"
	"testing"
)

func TestMistake(t *testing.T) {
	for name, want := range map[string]string{
		"g.*\r":         "carriage return",
		"eu-1a\u00a0":   `no-break space ("\u00a0")`,
		"\ufeffbilling": "byte order mark",
		"eu\u200b-1a":   "invisible character",
		"“eu-1a”":       "typographic quote “",
		"User:‘root’":   "typographic quote ‘",
		"${ZONE}":       `variable "${ZONE}"`,
		"$(POD).local":  `variable "$(POD)"`,
		"$HOME/data":    `variable "$HOME"`,
	} {
		if got := NameMistake(name); !strings.Contains(got, want) {
			t.Errorf("Mistake(%q) = %q, want %q", name, got, want)
		}
	}

	for _, name := range []string{"", "eu-1a", "O’Hare", "Zürich 1", "東京", "$Default", "HOST$", "a$B"} {
		if got := NameMistake(name); got != "" {
			t.Errorf("Mistake(%q) = %q, want none", name, got)
		}
	}
}

func FuzzMistakeIsPrintable(f *testing.F) {
	f.Add("${\x1b[2J}")
	f.Fuzz(func(t *testing.T, name string) {
		if got := NameMistake(name); Printable(got) != got {
			t.Errorf("Mistake(%q) = %q, want printable text", name, got)
		}
	})
}
