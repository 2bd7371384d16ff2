package console

import (
	"encoding/json"
	"testing"
	"unicode/utf8"
)

func TestSearchDecodesEscapes(t *testing.T) {
	var r storedRecord
	r.Value = []byte(`{"name":"Zo\u00EB \ud83d\ude00","url":"a\/b","quote":"\"x\"","path":"c:\\new"}`)
	for query, want := range map[string]bool{
		"zoë 😀": true, "a/b": true, `"x"`: true, `c:\new`: true, `\u00eb`: true, "zoe": false, "\new": false,
	} {
		m := newRecordMatcher(t.Context(), &recordDecoder{}, &recordQueryResults{Query: query}, nil)
		if got, err := m.match(t.Context(), 0, &r); (got == isMatch) != want || err != nil {
			t.Errorf("match(%q) = %v, %v, want a match: %t", query, got, err, want)
		}
	}
}

func FuzzUnescapeJSON(f *testing.F) {
	f.Add(`Zo\u00eb \ud83d\ude00 \ud83d\u0041 \\ \n`)
	f.Fuzz(func(t *testing.T, text string) {
		got := string(unescapeJSON([]byte(text)))
		var want string
		if json.Unmarshal([]byte(`"`+text+`"`), &want) == nil && utf8.ValidString(text) && got != want {
			t.Errorf("unescapeJSON(%q) = %q, want %q", text, got, want)
		}
	})
}
