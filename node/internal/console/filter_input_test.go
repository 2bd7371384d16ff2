package console

import "testing"

func TestSuggestFilter(t *testing.T) {
	for _, tc := range [][2]string{
		{`"status":"PAID"`, `.value.status == "PAID"`},
		{` {"order-id": 42} `, `.value["order-id"] == 42`},
		{`.headers.region == "eu"`, `.headers.region == "eu"`},
		{`"version": 1.2.3`, ""},
		{"error: timeout", ""},
		{".value", ""},
	} {
		if got := suggestFilter(tc[0]); got != tc[1] {
			t.Errorf("suggestFilter(%q) = %q, want %q", tc[0], got, tc[1])
		}
	}
}
