package admin

type classicGroup struct{}
