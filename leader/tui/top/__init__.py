"""`leader top`: a live, interactive view of the cluster as this node's agent sees it."""
