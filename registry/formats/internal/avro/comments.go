package avro

import "strings"

// stripComments removes the // and /* */ comments that Java's parser allows. It keeps the line
// breaks, so that an error names the right line. An unclosed comment stays, and is a syntax error.
func stripComments(text string) string {
	var result strings.Builder
	isQuoted := false
	for rest := text; rest != ""; {
		size := 1
		switch {
		case rest[0] == '"':
			isQuoted = !isQuoted
		case rest[0] == '\\':
			size = min(2, len(rest))
		case isQuoted:
		case strings.HasPrefix(rest, "//"):
			end := strings.IndexAny(rest, "\r\n")
			if end < 0 {
				end = len(rest)
			}

			rest = rest[end:]
			continue
		case strings.HasPrefix(rest, "/*"):
			comment, after, isClosed := strings.Cut(rest[2:], "*/")
			if !isClosed {
				return result.String() + rest
			}

			result.WriteString(" " + strings.Repeat("\n", strings.Count(comment, "\n")))
			rest = after
			continue
		}

		result.WriteString(rest[:size])
		rest = rest[size:]
	}

	return result.String()
}
