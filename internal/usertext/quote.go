package usertext

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Command formats one shell command. It replaces each word "%s" in format with the next value,
// quoted with [Word]. format must list the command name, the positional arguments and the flags, in
// that order.
//
// A program would parse a positional argument that starts with "-" as a flag. In that case Command
// moves the positional arguments to the end, after "--". For example, "rm %s -v" with the value
// "-x" becomes "rm -v -- -x".
func Command(format string, values ...any) string {
	words := strings.Fields(format)
	firstFlag := slices.IndexFunc(words, func(w string) bool { return w[0] == '-' })
	if firstFlag < 0 {
		firstFlag = len(words)
	}

	firstArg := slices.Index(words, "%s")
	needsSeparator := false
	for i, w := range words {
		if w != "%s" || len(values) == 0 {
			continue
		}
		value := fmt.Sprint(values[0])
		needsSeparator = needsSeparator || i < firstFlag && strings.HasPrefix(value, "-")
		words[i] = Word(value)
		values = values[1:]
	}

	if needsSeparator {
		words = slices.Concat(words[:firstArg], words[firstFlag:], []string{"--"}, words[firstArg:firstFlag])
	}
	return strings.Join(words, " ")
}

// Word quotes s as one shell word, unless s needs no quotes. The result is one line of printable
// text: a word with control characters is written as "$(printf '...')".
//
// Two kinds of word cannot be quoted exactly for every shell. Word then makes sure that the shell
// does not read a different, plausible name, such as "billing" for "billing\n":
//
//   - Command substitution drops trailing newlines, so they are written as $'\n'. A shell that
//     predates POSIX.1-2024, such as dash 0.5.12, reads that as three ordinary characters.
//   - No program argument can contain a NUL byte, so it is written as the four characters \x00.
func Word(s string) string {
	s = strings.ReplaceAll(s, "\x00", `\x00`)
	if body := strings.TrimRight(s, "\n"); body != s {
		return Word(body) + "$'" + strings.Repeat(`\n`, len(s)-len(body)) + "'"
	}

	switch {
	case Printable(s) != s:
		return `"$(printf '` + escapeForShellPrintf(s) + `')"`
	// Quote a word that starts with "=", because zsh would expand it to the path of a program.
	case s == "" || s[0] == '=' || strings.ContainsFunc(s, needsQuotes):
		return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
	}

	return s
}

func needsQuotes(r rune) bool {
	return !isASCIILetterOrDigit(r) && !strings.ContainsRune("_.:/@%+=-", r)
}

func isASCIILetterOrDigit(r rune) bool {
	return 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9'
}

// escapeForShellPrintf returns a format for the shell's printf that prints s. It escapes every byte
// that printf or the shell might interpret, including a leading "-".
func escapeForShellPrintf(s string) string {
	var b strings.Builder
	for i, c := range []byte(s) {
		if isASCIILetterOrDigit(rune(c)) || strings.IndexByte(" _.:/", c) >= 0 || c == '-' && i > 0 {
			b.WriteByte(c)
		} else {
			fmt.Fprintf(&b, `\%03o`, c)
		}
	}
	return b.String()
}

// Printable replaces control characters, line breaks, invisible formatting characters and invalid
// UTF-8 in s with Go escapes such as \n and \x1b. The result cannot control a terminal or add lines
// or columns to a table.
func Printable(s string) string { return escapeUnprintable(s, "") }

// PrintableLines is like [Printable], but keeps newlines and tabs. Use it for text that is already
// laid out.
func PrintableLines(s string) string { return escapeUnprintable(s, "\n\t") }

func escapeUnprintable(s, kept string) string {
	var b strings.Builder
	b.Grow(len(s))
	for s != "" {
		r, size := utf8.DecodeRuneInString(s)
		char := s[:size]
		if !utf8.ValidString(char) || !strconv.IsGraphic(r) && !strings.ContainsRune(kept, r) {
			char = strings.Trim(strconv.Quote(char), `"`)
		}
		b.WriteString(char)
		s = s[size:]
	}
	return b.String()
}
