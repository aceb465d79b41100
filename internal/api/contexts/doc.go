// Package contexts reads and writes the CLI's configuration: for each cluster, its server addresses and the user's
// credentials.
//
// The file is $PROVISIONR_CONFIG, or else provisionr/config.yaml in $XDG_CONFIG_HOME or ~/.config. It has mode 0600 because
// it may contain a token. Relative paths in it are resolved against its directory. Writes replace the file atomically.
package contexts
