// Finds the binary, which is in a package for each platform. As a program, prints its path.
"use strict";

/** @returns {string} */
function packagedBinary() {
  const name = `milena-dev-${process.platform}-${process.arch}`;
  try {
    return require.resolve(`${name}/bin/milena`);
  } catch (cause) {
    throw new Error(
      `the package ${name} is not installed. There are packages for Linux with glibc on x64 and ` +
        "arm64; install that of this machine, or set MILENA_BIN for start()",
      { cause },
    );
  }
}

exports.packagedBinary = packagedBinary;

if (require.main === module) {
  try {
    process.stdout.write(packagedBinary());
  } catch (error) {
    process.stderr.write(`milena: ${/** @type {Error} */ (error).message}\n`);
    process.exitCode = 127;
  }
}
