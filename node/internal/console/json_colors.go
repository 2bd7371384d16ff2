package console

import (
	"html/template"
	"regexp"
	"strings"
)

// jsonTokenPattern matches a string with any colon after it, a number or a literal. A string may lack
// its closing quote, because a preview is truncated.
var jsonTokenPattern = regexp.MustCompile(`"(?:[^"\\]|\\.)*(?:"\s*:?)?|-?\d[\d.eE+-]*|true|false|null`)

// colorJSON returns text as HTML, with a span around each name and value. It escapes all of text,
// whether or not that is valid JSON.
func colorJSON(text string) template.HTML {
	var out strings.Builder
	end := 0
	for _, at := range jsonTokenPattern.FindAllStringIndex(text, -1) {
		token := text[at[0]:at[1]]
		class := "jl"
		if name, ok := strings.CutSuffix(token, `":`); ok && name != "" {
			token, class = name+`"`, "jn"
		} else if token[0] == '"' {
			class = "js"
		}

		out.WriteString(template.HTMLEscapeString(text[end:at[0]]))
		out.WriteString(`<span class="` + class + `">` + template.HTMLEscapeString(token) + "</span>")
		end = at[0] + len(token)
	}

	out.WriteString(template.HTMLEscapeString(text[end:]))
	return template.HTML(out.String())
}
