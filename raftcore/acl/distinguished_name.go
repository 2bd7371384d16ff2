package acl

import (
	"cmp"
	"encoding/asn1"
	"encoding/hex"
	"regexp"
	"slices"
	"strings"
)

// attributeNames lists the names that OpenSSL, Java and Windows give to each object identifier. OpenSSL's
// name is the first.
var attributeNames = map[string][]string{
	"2.5.4.3":                    {"CN"},
	"2.5.4.4":                    {"SN", "surname"},
	"2.5.4.5":                    {"serialNumber"},
	"2.5.4.6":                    {"C"},
	"2.5.4.7":                    {"L"},
	"2.5.4.8":                    {"ST", "S"},
	"2.5.4.9":                    {"street"},
	"2.5.4.10":                   {"O"},
	"2.5.4.11":                   {"OU"},
	"2.5.4.12":                   {"title", "T"},
	"2.5.4.13":                   {"description"},
	"2.5.4.15":                   {"businessCategory"},
	"2.5.4.17":                   {"postalCode"},
	"2.5.4.41":                   {"name"},
	"2.5.4.42":                   {"GN", "givenName"},
	"2.5.4.43":                   {"initials"},
	"2.5.4.46":                   {"dnQualifier"},
	"2.5.4.65":                   {"pseudonym"},
	"2.5.4.97":                   {"organizationIdentifier"},
	"0.9.2342.19200300.100.1.1":  {"UID"},
	"0.9.2342.19200300.100.1.25": {"DC"},
	"1.2.840.113549.1.9.1":       {"emailAddress", "E"},
	"1.2.840.113549.1.9.2":       {"unstructuredName"},
	"1.3.6.1.4.1.311.60.2.1.1":   {"jurisdictionL"},
	"1.3.6.1.4.1.311.60.2.1.2":   {"jurisdictionST"},
	"1.3.6.1.4.1.311.60.2.1.3":   {"jurisdictionC"},
}

// attributeOIDs maps each attribute name, in upper case, to its object identifier.
var attributeOIDs = func() map[string]string {
	oids := map[string]string{}
	for oid, names := range attributeNames { // order does not matter
		for _, name := range names {
			oids[strings.ToUpper(name)] = oid
		}
	}
	return oids
}()

var (
	// attributePattern captures a type, a value and the separator that follows.
	attributePattern = regexp.MustCompile(
		`^ *([A-Za-z][A-Za-z0-9]*|\d+(?:\.\d+)+) *= *("(?:[^"\\]|\\.)*"|(?:[^,+"\\]|\\.)*?) *([,+]|$)`)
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

// UnknownAttribute returns the attribute name at which ParseDistinguishedName fails, or "" if it does not
// fail for that reason.
func UnknownAttribute(text string) string {
	for match := attributePattern.FindStringSubmatch(text); match != nil; {
		if !strings.Contains(match[1], ".") && attributeOIDs[strings.ToUpper(match[1])] == "" {
			return match[1]
		}

		text = text[len(match[0]):]
		match = attributePattern.FindStringSubmatch(text)
	}
	return ""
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

// Readable returns a spelling with attribute names, such as CN=billing,O=Shop. It quotes a value only if
// the value has special characters.
func (n DistinguishedName) Readable() string {
	var text strings.Builder
	for rest := n.canonical; rest != ""; {
		match := attributePattern.FindStringSubmatch(rest)
		attribute, value := match[1], match[2]
		if names := attributeNames[attribute]; names != nil {
			attribute = names[0]
		}

		bare := value[1 : len(value)-1]
		if bare == strings.TrimSpace(bare) && !strings.ContainsAny(bare, `,+\;#`) {
			value = bare
		}

		text.WriteString(attribute + "=" + value + match[3])
		rest = rest[len(match[0]):]
	}
	return text.String()
}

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
