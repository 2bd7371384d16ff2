package console

import (
	"html/template"
	"regexp"
	"strings"
	"testing"
)

func TestColorJSON(t *testing.T) {
	shorten := strings.NewReplacer(`<span class="`, "(", `">`, " ", "</span>", ")", "&#34;", "'")
	for _, tc := range [][2]string{
		{`{"a": "b:", "c":[-1.5e3,null]}`, `{(jn 'a'): (js 'b:'), (jn 'c'):[(jl -1.5e3),(jl null)]}`},
		{`["a\"1", ":"]`, `[(js 'a\'1'), (js ':')]`},
		{`{"<b>":"trunc`, `{(jn '&lt;b&gt;'):(js 'trunc)`},
	} {
		if got := shorten.Replace(string(colorJSON(tc[0]))); got != tc[1] {
			t.Errorf("colorJSON(%s) = %s, want %s", tc[0], got, tc[1])
		}
	}
}

// Apart from its spans, the result is the escaped input.
func FuzzColorJSON(f *testing.F) {
	f.Add(`<i>{"</span><script>":"\`)
	f.Add("\":\xff<\"a\" :1&")
	spans := regexp.MustCompile(`<span class="j[nsl]">|</span>`)
	f.Fuzz(func(t *testing.T, text string) {
		got := spans.ReplaceAllString(string(colorJSON(text)), "")
		if want := template.HTMLEscapeString(text); got != want {
			t.Errorf("colorJSON(%q) without spans = %q, want %q", text, got, want)
		}
	})
}
