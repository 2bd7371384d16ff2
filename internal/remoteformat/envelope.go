package remoteformat

import (
	"encoding/json"
	"errors"
	"fmt"
)

const envelopeVersion = 1

// ErrNewerFormat means that a file is intact, but from a later release.
var ErrNewerFormat = errors.New("a later release has written the file; use the mrctl of that release")

// envelope protects a JSON file with a checksum.
type envelope struct {
	Version  int             `json:"version"`
	Checksum uint32          `json:"crc32c"`
	Content  json.RawMessage `json:"content"`
}

func encode(content any) ([]byte, error) {
	data, err := json.Marshal(content)
	if err != nil {
		return nil, err
	}
	return json.Marshal(envelope{envelopeVersion, Checksum(data), data})
}

func decode(data []byte, content any) error {
	var e envelope
	if err := json.Unmarshal(data, &e); err != nil {
		return fmt.Errorf("invalid JSON: %w", err)
	}

	switch {
	case e.Checksum != Checksum(e.Content) || e.Version < envelopeVersion:
		return errors.New("checksum mismatch")
	case e.Version > envelopeVersion:
		return ErrNewerFormat
	}
	return json.Unmarshal(e.Content, content)
}
