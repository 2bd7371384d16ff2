package usertext

import (
	"fmt"
	"regexp"
)

// mistakes lists the patterns in the order in which they are tried. Each description is a format
// for the text that matched.
var mistakes = []struct {
	pattern     *regexp.Regexp
	description string
}{
	{regexp.MustCompile(`\r$`), "ends in a carriage return (%q), as lines do in a file with Windows line endings"},
	{regexp.MustCompile(`[\x{a0}\x{2007}\x{202f}]`), "contains a no-break space (%+q)"},
	{regexp.MustCompile(`\x{feff}`), "contains a byte order mark (%+q)"},
	{regexp.MustCompile(`[\x{ad}\x{200b}\x{2060}]`), "contains an invisible character (%+q)"},
	// A closing single quote inside a name is an apostrophe.
	{regexp.MustCompile(`[“”„«»‘‚]|^’|’$`), "contains the typographic quote %s, which is not a quotation mark for " +
		"a shell or YAML"},
	{regexp.MustCompile(`\$\{[^}]{1,80}\}|\$\(\w{1,80}\)|^\$[A-Z][A-Z0-9_]{1,80}\b`),
		"contains the variable %q, which was not expanded"},
}

// NameMistake describes the first likely mistake in name, as a predicate such as "contains a no-break
// space". It returns "" if there is none.
func NameMistake(name string) string {
	for _, m := range mistakes {
		if found := m.pattern.FindString(name); found != "" {
			return fmt.Sprintf(m.description, found)
		}
	}
	return ""
}
