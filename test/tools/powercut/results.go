package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
)

// result is the outcome of one power cut, stored as one line of the results file.
type result struct {
	System       string `json:"system"`
	Acknowledged int    `json:"acknowledged"`
	Lost         int    `json:"lost"`
	Doubled      int    `json:"doubled"`
}

// results holds all outcomes so far, so that a run can resume an earlier one.
type results struct {
	path string
	all  []result
}

// readResults reads the results file, which need not exist yet.
func readResults(path string) (*results, error) {
	r := &results{path: path}
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close() // read-only, so the error does not matter
	for d := json.NewDecoder(f); ; {
		var one result
		switch err := d.Decode(&one); {
		case errors.Is(err, io.EOF):
			return r, nil
		case err != nil:
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		r.all = append(r.all, one)
	}
}

func (r *results) add(system string, o outcome) error {
	one := result{system, o.acknowledged, o.lost, o.doubled}
	r.all = append(r.all, one)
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

// of totals the outcomes of a system.
func (r *results) of(system string) (s sum) {
	for _, one := range r.all {
		if one.System == system {
			s.add(outcome{acknowledged: one.Acknowledged, lost: one.Lost, doubled: one.Doubled})
		}
	}
	return s
}
