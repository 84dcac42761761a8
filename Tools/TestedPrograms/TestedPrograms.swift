// This module builds the executables together with the tools that the tests run, which then compile while the server's last
// modules wait for each other. Each further call of the package manager would also plan the whole build again.
