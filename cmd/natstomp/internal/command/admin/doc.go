// Package admin implements the commands that call the admin API of a running node, such as status, queues, top and
// backup. The responses have the types of package adminapi.
//
// Start with client.go, which finds the node and sends the requests. Most other files are named after their command.
package admin
