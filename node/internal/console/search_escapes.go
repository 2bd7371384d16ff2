package console

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// unescapeJSON replaces JSON's escape sequences with their characters, wherever they occur.
func unescapeJSON(data []byte) []byte {
	result := make([]byte, 0, len(data))
	for {
		plain, rest, ok := bytes.Cut(data, []byte(`\`))
		result = append(result, plain...)
		if !ok || len(rest) == 0 {
			return result
		}

		char, size := readEscape(rest)
		result, data = utf8.AppendRune(result, char), rest[size:]
	}
}

// readEscape reads the text after a backslash. It returns the backslash if no escape sequence follows.
func readEscape(text []byte) (char rune, size int) {
	if i := strings.IndexByte(`"\/bfnrt`, text[0]); i >= 0 {
		return rune("\"\\/\b\f\n\r\t"[i]), 1
	}

	const unitBytes = len("u0000")
	readUnit := func(text []byte) (rune, bool) {
		var unit [2]byte
		if len(text) < unitBytes || text[0] != 'u' {
			return 0, false
		}
		_, err := hex.Decode(unit[:], text[1:unitBytes])
		return rune(binary.BigEndian.Uint16(unit[:])), err == nil
	}

	first, ok := readUnit(text)
	if !ok {
		return '\\', 0
	}
	if rest, ok := bytes.CutPrefix(text[unitBytes:], []byte(`\`)); ok && utf16.IsSurrogate(first) {
		if second, ok := readUnit(rest); ok && utf16.DecodeRune(first, second) != utf8.RuneError {
			return utf16.DecodeRune(first, second), 2*unitBytes + 1
		}
	}
	return first, unitBytes
}
