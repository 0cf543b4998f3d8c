//! Certificates, keystores and revocation lists in a broker and on the command line.

mod certificate_files;
