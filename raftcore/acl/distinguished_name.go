package acl

import (
	"cmp"
	"encoding/asn1"
	"encoding/hex"
	"regexp"
	"slices"
	"strings"
)

// attributeOIDs maps the attribute names of Java, OpenSSL and Windows to their object identifiers.
var attributeOIDs = map[string]string{
	"CN": "2.5.4.3", "SN": "2.5.4.4", "SURNAME": "2.5.4.4", "SERIALNUMBER": "2.5.4.5", "C": "2.5.4.6",
	"L": "2.5.4.7", "ST": "2.5.4.8", "S": "2.5.4.8", "STREET": "2.5.4.9", "O": "2.5.4.10", "OU": "2.5.4.11",
	"T": "2.5.4.12", "TITLE": "2.5.4.12", "POSTALCODE": "2.5.4.17", "GN": "2.5.4.42", "GIVENNAME": "2.5.4.42",
	"UID": "0.9.2342.19200300.100.1.1", "DC": "0.9.2342.19200300.100.1.25",
	"E": "1.2.840.113549.1.9.1", "EMAILADDRESS": "1.2.840.113549.1.9.1",
}

var (
	// attributePattern captures a type, a value and the separator that follows.
	attributePattern = regexp.MustCompile(
		`^ *([A-Za-z]+|\d+(?:\.\d+)+) *= *("(?:[^"\\]|\\.)*"|(?:[^,+"\\]|\\.)*?) *([,+]|$)`)
	escapePattern = regexp.MustCompile(`\\[[:xdigit:]]{2}|\\.`)
)

// DistinguishedName identifies the subject of a certificate. All spellings of a name have the same
// value: spaces around separators, the case of attribute names and the kind of escaping do not matter.
// The zero value is no name.
type DistinguishedName struct{ canonical string }

// ParseDistinguishedName parses the string form of RFC 2253, such as CN=billing,O=Shop. ok is false if
// text has another form, or an attribute name that is unknown.
func ParseDistinguishedName(text string) (name DistinguishedName, ok bool) {
	if !strings.Contains(text, "=") {
		return name, false
	}

	var relativeNames, attributes []string
	for separator := ","; separator != ""; {
		match := attributePattern.FindStringSubmatch(text)
		if match == nil {
			return name, false
		}

		oid := cmp.Or(attributeOIDs[strings.ToUpper(match[1])], match[1])
		if !strings.Contains(oid, ".") {
			return name, false
		}

		text, separator = text[len(match[0]):], match[3]
		attributes = append(attributes, oid+"="+quoteAttributeValue(decodeAttributeValue(match[2])))
		if separator != "+" {
			slices.Sort(attributes)
			relativeNames, attributes = append(relativeNames, strings.Join(attributes, "+")), nil
		}
	}
	return DistinguishedName{strings.Join(relativeNames, ",")}, true
}

// quoteAttributeValue writes each byte outside printable ASCII in hexadecimal.
func quoteAttributeValue(value string) string {
	quoted := []byte{'"'}
	for _, b := range []byte(value) {
		if b < ' ' || b > '~' || b == '"' || b == '\\' {
			quoted = hex.AppendEncode(append(quoted, '\\'), []byte{b})
		} else {
			quoted = append(quoted, b)
		}
	}
	return string(append(quoted, '"'))
}

func decodeAttributeValue(value string) string {
	if digits, isEncoded := strings.CutPrefix(value, "#"); isEncoded {
		var text string
		if der, err := hex.DecodeString(digits); err == nil {
			if rest, err := asn1.Unmarshal(der, &text); err == nil && len(rest) == 0 {
				return text
			}
		}
		return value
	}

	if strings.HasPrefix(value, `"`) {
		value = value[1 : len(value)-1]
	}
	return escapePattern.ReplaceAllStringFunc(value, func(escape string) string {
		if b, err := hex.DecodeString(escape[1:]); err == nil {
			return string(b)
		}
		return escape[1:]
	})
}

// String returns a spelling that ParseDistinguishedName accepts.
func (n DistinguishedName) String() string { return n.canonical }

// CommonName returns the name's first CN attribute, or "" if it has none.
func (n DistinguishedName) CommonName() string {
	for rest := n.canonical; rest != ""; {
		match := attributePattern.FindStringSubmatch(rest)
		if match[1] == attributeOIDs["CN"] {
			return decodeAttributeValue(match[2])
		}
		rest = rest[len(match[0]):]
	}
	return ""
}

// DistinguishedNameOf returns the name in a principal such as User:CN=billing.
func DistinguishedNameOf(principal string) (name DistinguishedName, ok bool) {
	if user, isUser := strings.CutPrefix(principal, "User:"); isUser {
		return ParseDistinguishedName(user)
	}
	return name, false
}
