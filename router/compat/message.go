package compat

// MessageHeaders lists the rows for the headers that other brokers add to a MESSAGE. Their scope is Message.
var MessageHeaders = []*Rule{}
