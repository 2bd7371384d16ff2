package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
)

// roundResult is the outcome of one power cut, stored as one line of the results file.
type roundResult struct {
	System       string `json:"system"`
	Acknowledged int    `json:"acknowledged"`
	Lost         int    `json:"lost"`
	Duplicated   int    `json:"doubled"`
}

// resultsFile holds the outcomes of all power cuts so far, so that the tool can continue where an
// earlier invocation stopped.
type resultsFile struct {
	path         string
	roundResults []roundResult
}

// readResults reads the results file, which need not exist yet.
func readResults(path string) (*resultsFile, error) {
	r := &resultsFile{path: path}
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close() // the file is only read, so a close error does not matter

	for d := json.NewDecoder(f); ; {
		var one roundResult
		switch err := d.Decode(&one); {
		case errors.Is(err, io.EOF):
			return r, nil
		case err != nil:
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		r.roundResults = append(r.roundResults, one)
	}
}

func (r *resultsFile) add(system string, o recordCounts) error {
	one := roundResult{system, o.acknowledged, o.lost, o.duplicated}
	r.roundResults = append(r.roundResults, one)
	line, err := json.Marshal(one)
	if err != nil {
		return err
	}

	f, err := os.OpenFile(r.path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}

	_, err = f.Write(append(line, '\n'))
	return errors.Join(err, f.Close())
}

// totalsFor sums the outcomes of all power cuts of the given system under test.
func (r *resultsFile) totalsFor(system string) (s systemTotals) {
	for _, one := range r.roundResults {
		if one.System == system {
			s.add(recordCounts{acknowledged: one.Acknowledged, lost: one.Lost, duplicated: one.Duplicated})
		}
	}
	return s
}
