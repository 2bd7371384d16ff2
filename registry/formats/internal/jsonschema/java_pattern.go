package jsonschema

import (
	"fmt"
	"regexp"
	"strings"
	"unicode"

	"github.com/multiraftd/multiraftd/registry/schema"
)

const horizontalSpace = `\t\p{Zs}`

// javaClasses holds the content of the character classes that only Java has.
var javaClasses = map[string]string{
	"Lower": `a-z`, "Upper": `A-Z`, "ASCII": `\x00-\x7f`, "Alpha": `a-zA-Z`, "Digit": `0-9`, "Alnum": `a-zA-Z0-9`,
	"Punct": `\x21-\x2f\x3a-\x40\x5b-\x60\x7b-\x7e`, "Graph": `\x21-\x7e`, "Print": `\x20-\x7e`, "Blank": `\x20\t`,
	"Cntrl": `\x00-\x1f\x7f`, "XDigit": `0-9a-fA-F`, "Space": `\x20\t-\r`,

	"IsAlphabetic": `\p{L}\p{Nl}\p{Other_Alphabetic}`, "IsLetter": `\p{L}`, "IsDigit": `\p{Nd}`,
	"IsLowercase": `\p{Ll}`, "IsUppercase": `\p{Lu}`, "IsPunctuation": `\p{P}`, "javaLowerCase": `\p{Ll}`,
	"javaUpperCase": `\p{Lu}`, "javaDigit": `\p{Nd}`, "javaLetter": `\p{L}`, "javaLetterOrDigit": `\p{L}\p{Nd}`,
}

var (
	// javaSyntax matches the constructs that only Java's authors write.
	javaSyntax = regexp.MustCompile(`&&\[|\\[QhR]|\\[pP]\{(Is|java|` +
		`(Lower|Upper|ASCII|Alpha|Digit|Alnum|Punct|Graph|Print|Blank|Cntrl|XDigit|Space)\})`)
	patternToken = regexp.MustCompile(`(?s)\\Q.*?(\\E|$)|\\[pP]\{\w+\}|\\.|\[\^?|&&|.`)
)

// translateJava rewrites Java's character classes and quotations, if the pattern has any. A class
// becomes a group, because ECMAScript can neither nest nor intersect classes.
func translateJava(source string) string {
	if !javaSyntax.MatchString(source) {
		return source
	}

	t := javaTranslator{tokens: patternToken.FindAllString(source, -1)}
	var result strings.Builder
	for len(t.tokens) > 0 {
		text, _ := t.next(0)
		result.WriteString(text)
	}

	if t.isMalformed {
		return source
	}
	return result.String()
}

type javaTranslator struct {
	tokens      []string
	isMalformed bool
}

// next translates one token, or a whole class. isClass is true if the text matches a set of characters.
func (t *javaTranslator) next(depth int) (text string, isClass bool) {
	token := t.tokens[0]
	t.tokens = t.tokens[1:]

	switch {
	case token[0] == '[':
		return negateIf(token == "[^", t.class(depth+1)), true
	case token == `\h`:
		return "[" + horizontalSpace + "]", true
	case token == `\R`:
		return `(?:\r\n|[\n-\r\x85\u2028\u2029])`, false
	case strings.HasPrefix(token, `\Q`):
		return quotePattern(strings.TrimSuffix(token[2:], `\E`)), false
	case token[0] != '\\' || !strings.HasSuffix(token, "}") || len(token) == 2:
		return token, false
	}

	name := token[len(`\p{`) : len(token)-1]
	content, ok := javaClasses[name]
	if !ok {
		content = `\p{` + strings.TrimPrefix(name, "Is") + "}"
	}
	return negateIf(token[1] == 'P', "["+content+"]"), true
}

// class translates the tokens up to the closing bracket. Each operand of && but the last becomes a
// lookahead.
func (t *javaTranslator) class(depth int) string {
	var result, characters string
	var choices []string
	for isFirst := true; len(t.tokens) > 0 && depth <= schema.NestingMax; isFirst = false {
		token := t.tokens[0]
		if token != "&&" && (token != "]" || isFirst) {
			switch text, isClass := t.next(depth); {
			case isClass && characters != "": // The characters on both sides must not form a range.
				choices, characters = append(choices, "["+characters+"]", text), ""
			case isClass:
				choices = append(choices, text)
			case text == "]" || text == "^":
				characters += `\` + text
			default:
				characters += text
			}
			continue
		}

		t.tokens = t.tokens[1:]
		if characters != "" {
			choices = append(choices, "["+characters+"]")
		}

		// The group is atomic, so that overlapping choices cause no backtracking.
		operand := "(?>" + strings.Join(choices, "|") + ")"
		if token == "]" {
			return "(?:" + result + operand + ")"
		}
		result, characters, choices = result+"(?="+operand+")", "", nil
	}

	t.isMalformed, t.tokens = true, nil
	return ""
}

func negateIf(isNegated bool, class string) string {
	if isNegated {
		return "(?:(?!" + class + `)[\s\S])`
	}
	return class
}

func quotePattern(text string) string {
	var result strings.Builder
	for _, r := range text {
		if r <= unicode.MaxASCII {
			fmt.Fprintf(&result, `\x%02x`, r)
		} else {
			result.WriteRune(r)
		}
	}
	return result.String()
}
