package leadership

import (
	"reflect"
	"testing"
)

func TestParsePreference(t *testing.T) {
	for text, want := range map[string]string{ // order does not matter
		"none":                        "none",
		" None\r\n":                   "none",
		"racks:a,b":                   "racks:a,b",
		"Racks : a , B,a":             "racks:a,B",
		"ordered_racks: eu-1b, eu-1a": "ordered_racks:eu-1b,eu-1a",
		"racks:dc:1":                  "racks:dc:1",
		"":                            "",
		"eu-1a":                       "",
		"rack:a":                      "",
		"racks":                       "",
		"racks:":                      "",
		"racks:a,,b":                  "",
		"none:a":                      "",
	} {
		if p, err := ParsePreference(text); (err != nil) != (want == "") || err == nil && p.String() != want {
			t.Errorf("ParsePreference(%q) = %v, %v, want %q, or an error if that is empty", text, p, err, want)
		}
	}
}

func FuzzParsePreference(f *testing.F) {
	f.Add("ordered_racks: a,b")
	f.Add("none")
	f.Fuzz(func(t *testing.T, text string) {
		p, err := ParsePreference(text)
		if err != nil {
			return
		}
		if again, err := ParsePreference(p.String()); err != nil || !reflect.DeepEqual(again, p) {
			t.Errorf("ParsePreference(%q) = %+v, %v, want %+v", p, again, err, p)
		}
	})
}
