package main

import (
	"io"

	"github.com/lni/dragonboat/v3/statemachine"
)

// nothing is a state machine that discards all updates.
type nothing struct{}

func newNothing(uint64, uint64) statemachine.IStateMachine { return nothing{} }

// Update implements IStateMachine.
func (nothing) Update([]byte) (statemachine.Result, error) { return statemachine.Result{}, nil }

// Lookup implements IStateMachine.
func (nothing) Lookup(interface{}) (interface{}, error) { return nil, nil }

// SaveSnapshot implements IStateMachine. Snapshots are disabled.
func (nothing) SaveSnapshot(io.Writer, statemachine.ISnapshotFileCollection, <-chan struct{}) error {
	return nil
}

// RecoverFromSnapshot implements IStateMachine.
func (nothing) RecoverFromSnapshot(io.Reader, []statemachine.SnapshotFile, <-chan struct{}) error {
	return nil
}

// Close implements IStateMachine.
func (nothing) Close() error { return nil }
