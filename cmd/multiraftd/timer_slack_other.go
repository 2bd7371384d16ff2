//go:build !linux

package main

import "log/slog"

func raiseTimerSlack(*slog.Logger) {}
