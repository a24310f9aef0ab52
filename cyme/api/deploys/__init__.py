"""The resources of deploys: releases, and the bundles of shipped code."""
