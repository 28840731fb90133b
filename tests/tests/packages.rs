//! Packages, images and the Helm chart.
