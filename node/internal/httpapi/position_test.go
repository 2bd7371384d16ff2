package httpapi

import (
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

func TestStartPositionAcceptsKafkaKeywords(t *testing.T) {
	for text, want := range map[string]multiraftv1.Position{ // map order does not matter
		"earliest": multiraftv1.Position_POSITION_START, "latest": multiraftv1.Position_POSITION_END,
	} {
		setStart, err := parseStartPosition(text)
		if err != nil {
			t.Fatalf("parseStartPosition(%q) failed: %v", text, err)
		}

		req := new(multiraftv1.ReadRequest)
		setStart(req, nil)
		if req.GetPosition() != want {
			t.Errorf("parseStartPosition(%q) built request %v, want position %v", text, req, want)
		}
	}
}
